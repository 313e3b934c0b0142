//! Parses stored schemas with their references, and caches the results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use registry_log::{Context, Definition, Store, Version};
use schemas::limits::{DEPENDENCIES_MAX, DEPENDENCY_BYTES_MAX};
use schemas::{Dependency, Schema, SchemaError, SchemaType};

use crate::error::ApiError;

/// The cache is cleared when the source text of its schemas exceeds this.
const CACHED_BYTES_MAX: usize = 16 << 20;
/// What a parsed schema costs beyond its text, in the same unit.
const ENTRY_BYTES: usize = 2 << 10;

#[derive(Default)]
pub(crate) struct ParsedSchemas(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    /// By context and id.
    by_id: BTreeMap<(String, i32), (Arc<Version>, Arc<Schema>)>,
    bytes: usize,
}

impl ParsedSchemas {
    pub(crate) fn get(
        &self,
        store: &Store,
        version: &Arc<Version>,
    ) -> Result<Arc<Schema>, ApiError> {
        let key = (version.context().0.to_owned(), version.id);
        // An import can give an id to another schema after a permanent deletion.
        if let Some((cached, schema)) = self.lock().by_id.get(&key)
            && (Arc::ptr_eq(cached, version) || cached.definition == version.definition)
        {
            return Ok(schema.clone());
        }
        let (schema, bytes) =
            parse(store, version.context(), &version.definition).map_err(|error| {
                ApiError::invalid_schema(format!("stored schema {}: {error}", version.id))
            })?;
        let (schema, mut cache) = (Arc::new(schema), self.lock());
        if cache.bytes > CACHED_BYTES_MAX {
            *cache = Cache::default();
        }
        cache.bytes += bytes + ENTRY_BYTES;
        cache.by_id.insert(key, (version.clone(), schema.clone()));
        Ok(schema)
    }

    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The schema, and the size of its text with that of its references.
pub(crate) fn parse(
    store: &Store,
    context: Context<'_>,
    definition: &Definition,
) -> Result<(Schema, usize), SchemaError> {
    let dependencies = dependencies(store, context, definition)?;
    let bytes: usize = dependencies.iter().map(|it| it.text.len()).sum();
    let schema = Schema::parse(schema_type(definition)?, &definition.schema, &dependencies)?;
    Ok((schema, bytes + definition.schema.len()))
}

pub(crate) fn schema_type(definition: &Definition) -> Result<SchemaType, SchemaError> {
    let name = definition.schema_type.as_deref().unwrap_or(SchemaType::Avro.name());
    SchemaType::from_name(name).ok_or_else(|| SchemaError::Invalid {
        reason: "schemaType must be AVRO, PROTOBUF or JSON".to_owned(),
    })
}

/// The texts of the direct and indirect references of a schema.
pub(crate) fn dependencies(
    store: &Store,
    context: Context<'_>,
    definition: &Definition,
) -> Result<Vec<Dependency>, SchemaError> {
    let mut found = Vec::new();
    collect(store, context, definition, &mut BTreeSet::new(), &mut found)?;
    if found.iter().map(|(_, it)| it.schema.len()).sum::<usize>() > DEPENDENCY_BYTES_MAX {
        let what = "the size of the references in bytes";
        return Err(SchemaError::Limit { what, max: DEPENDENCY_BYTES_MAX });
    }
    let dependency =
        |(name, it): (&str, &Definition)| Dependency { name: name.into(), text: it.schema.clone() };
    Ok(found.into_iter().map(dependency).collect())
}

/// The subjects of the direct and indirect references of a schema.
pub(crate) fn referenced_subjects(store: &Store, of: &Version) -> Result<Vec<String>, SchemaError> {
    let mut seen = BTreeSet::new();
    collect(store, of.context(), &of.definition, &mut seen, &mut Vec::new())?;
    Ok(seen.into_iter().map(|(_, subject, _)| subject).collect())
}

/// Adds the direct and indirect references, each after those that it needs.
fn collect<'a>(
    store: &'a Store,
    context: Context<'_>,
    definition: &'a Definition,
    seen: &mut BTreeSet<(&'a str, String, i32)>,
    found: &mut Vec<(&'a str, &'a Definition)>,
) -> Result<(), SchemaError> {
    for reference in &definition.references {
        let (subject, version) = (reference.target(context), reference.version);
        if !seen.insert((&reference.name, subject.to_string(), version)) {
            continue;
        }
        if seen.len() > DEPENDENCIES_MAX {
            return Err(SchemaError::Limit {
                what: "the number of references",
                max: DEPENDENCIES_MAX,
            });
        }
        let target = store.version(&subject, Some(version), true);
        let target = target.map_err(|_| unresolved(&reference.subject, version))?;
        collect(store, target.context(), &target.definition, seen, found)?;
        found.push((&reference.name, &target.definition));
    }
    Ok(())
}

pub(crate) fn unresolved(subject: &str, version: i32) -> SchemaError {
    let reason = format!("the reference to version {version} of subject '{subject}' is not found");
    SchemaError::Invalid { reason }
}
