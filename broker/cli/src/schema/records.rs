//! Converts keys and values between JSON and Confluent's wire format, with schemas of the registry.

use super::rest::{Rejected, Rest, subject_path};
use crate::output::{note, printable};
use anyhow::{Context, Result};
use registry_log::{Framed, SchemaId};
use schemas::Schema;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The cache is cleared at this size, because binary data can look like any id.
const CACHED_SCHEMAS_MAX: usize = 10_000;
const SCHEMA_NOT_FOUND: i64 = 40403;
/// The response of a registry that has no GUIDs.
const ROUTE_NOT_FOUND: i64 = 404;

/// Decodes each record with the schema that it names.
pub struct SchemaDecoder {
    rest: Rest,
    /// By id and subject. `None` for an id that the registry does not know.
    schemas: BTreeMap<(SchemaId, String), Option<Schema>>,
    /// The kinds of failure that the user has been warned about.
    warned: BTreeSet<&'static str>,
}

impl SchemaDecoder {
    pub fn new(rest: Rest) -> SchemaDecoder {
        SchemaDecoder { rest, schemas: BTreeMap::new(), warned: BTreeSet::new() }
    }

    /// Bytes that cannot be decoded are returned as they are. Fails only if the registry does.
    /// `subject` decides the context of an id, and `header` may name the schema.
    pub fn decode(
        &mut self,
        subject: String,
        header: Option<&[u8]>,
        stored: Vec<u8>,
    ) -> Result<Vec<u8>> {
        let (kind, reason) = match Framed::parse(header, &stored) {
            None => ("plain", "a record has no schema id".to_owned()),
            Some(Framed { id, header_rest, payload }) => {
                match self.schema(id, subject)?.map(|it| it.decode_payload(header_rest, payload)) {
                    Some(Ok(json)) => return Ok(json.into_bytes()),
                    Some(Err(error)) => ("mismatch", format!("schema {id}: {error}")),
                    None => ("unknown", format!("schema {id} is not registered")),
                }
            }
        };
        if self.warned.insert(kind) {
            note(&printable(&format!("millrace: {reason}; printing such records unchanged")));
        }
        Ok(stored)
    }

    fn schema(&mut self, id: SchemaId, subject: String) -> Result<Option<&Schema>> {
        if self.schemas.len() >= CACHED_SCHEMAS_MAX {
            self.schemas.clear();
        }
        let is_guid = matches!(id, SchemaId::Guid(_));
        let is_unknown =
            |it: &Rejected| it.code == SCHEMA_NOT_FOUND || is_guid && it.code == ROUTE_NOT_FOUND;
        let schema = match self.schemas.entry((id, subject)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => match self.rest.get(&id_path(id, &new.key().1)) {
                Err(error) if error.downcast_ref().is_some_and(is_unknown) => new.insert(None),
                found => {
                    let schema =
                        self.rest.parse(&found?).with_context(|| format!("schema {id}"))?;
                    new.insert(Some(schema))
                }
            },
        };
        Ok(schema.as_ref())
    }
}

fn id_path(id: SchemaId, subject: &str) -> String {
    match id {
        SchemaId::Number(id) => {
            format!("/schemas/ids/{id}?subject={}", encoding::percent::encode(subject))
        }
        SchemaId::Guid(guid) => format!("/schemas/guids/{guid}"),
    }
}

/// The schema that `produce` uses for keys, or for values.
pub struct SchemaChoice<'a> {
    /// Its latest version is used. With an id, it only decides the context.
    pub subject: String,
    pub id: Option<i32>,
    pub message: Option<&'a str>,
}

pub struct SchemaEncoder {
    id: i32,
    schema: Schema,
    message: Option<String>,
}

impl SchemaEncoder {
    pub fn new(rest: &Rest, choice: &SchemaChoice<'_>) -> Result<SchemaEncoder> {
        let response = rest.get(&match choice.id {
            Some(id) => id_path(SchemaId::Number(id), &choice.subject),
            None => format!("{}/versions/latest", subject_path(&choice.subject)),
        })?;
        let id = choice.id.or_else(|| response["id"].as_i64()?.try_into().ok());
        let (schema, message) = (rest.parse(&response)?, choice.message.map(Into::into));
        Ok(SchemaEncoder { id: id.context("the registry's response has no id")?, schema, message })
    }

    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>> {
        Ok(self.schema.encode(self.id, self.message.as_deref(), std::str::from_utf8(json)?)?)
    }
}
