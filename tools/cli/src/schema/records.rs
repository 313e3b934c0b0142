//! Converts keys and values between JSON and Confluent's wire format, with schemas of the registry.

use super::rest::{Rejected, Rest, subject_path};
use crate::output::{note, printable};
use anyhow::{Context, Result};
use schemas::Schema;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The cache is cleared at this size, because binary data can look like any id.
const CACHED_SCHEMAS_MAX: usize = 10_000;
const SCHEMA_NOT_FOUND: i64 = 40403;

/// Decodes each record with the schema that it names.
pub struct SchemaDecoder {
    rest: Rest,
    /// `None` for an id that the registry does not know.
    schemas: BTreeMap<i32, Option<Schema>>,
    /// The kinds of failure that the user has been warned about.
    warned: BTreeSet<&'static str>,
}

impl SchemaDecoder {
    pub fn new(rest: Rest) -> SchemaDecoder {
        SchemaDecoder { rest, schemas: BTreeMap::new(), warned: BTreeSet::new() }
    }

    /// Bytes that cannot be decoded are returned as they are. Fails only if the registry does.
    pub fn decode(&mut self, stored: Vec<u8>) -> Result<Vec<u8>> {
        let (kind, reason) = match schemas::schema_id(&stored) {
            None => ("plain", "a record has no schema id".to_owned()),
            Some(id) => match self.schema(id)?.map(|schema| schema.decode(&stored)) {
                Some(Ok(json)) => return Ok(json.into_bytes()),
                Some(Err(error)) => ("mismatch", format!("schema {id}: {error}")),
                None => ("unknown", format!("schema {id} is not registered")),
            },
        };
        if self.warned.insert(kind) {
            note(&printable(&format!("millrace: {reason}; printing such records unchanged")));
        }
        Ok(stored)
    }

    fn schema(&mut self, id: i32) -> Result<Option<&Schema>> {
        if self.schemas.len() >= CACHED_SCHEMAS_MAX {
            self.schemas.clear();
        }
        let is_unknown = |it: &Rejected| it.code == SCHEMA_NOT_FOUND;
        let schema = match self.schemas.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(match self.rest.get(&format!("/schemas/ids/{id}")) {
                Err(error) if error.downcast_ref().is_some_and(is_unknown) => None,
                found => Some(self.rest.parse(&found?).with_context(|| format!("schema {id}"))?),
            }),
        };
        Ok(schema.as_ref())
    }
}

/// The schema that `produce` uses for keys, or for values.
pub struct SchemaChoice<'a> {
    /// Its latest version is used, unless there is an id.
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
            Some(id) => format!("/schemas/ids/{id}"),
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
