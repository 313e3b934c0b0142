//! Collects what a schema worker needs to parse a schema: its text and those of its references.

use std::collections::BTreeSet;

use registry_log::{Context, Definition, Store, Version};
use schema_worker::Source;
use schemas::limits::{DEPENDENCIES_MAX, DEPENDENCY_BYTES_MAX, SCHEMA_BYTES_MAX};
use schemas::{SchemaError, SchemaType};

/// The source of a stored schema.
pub(crate) fn stored<'a>(store: &'a Store, of: &'a Version) -> Result<Source<'a>, SchemaError> {
    let found = source(store, of.context(), &of.definition);
    let in_stored =
        |error| SchemaError::Invalid { reason: format!("stored schema {}: {error}", of.id) };
    Ok(Source { id: Some(of.id), ..found.map_err(in_stored)? })
}

/// The source of a schema in `context`.
pub(crate) fn source<'a>(
    store: &'a Store,
    context: Context<'_>,
    definition: &'a Definition,
) -> Result<Source<'a>, SchemaError> {
    let mut dependencies = Vec::new();
    collect(store, context, definition, &mut BTreeSet::new(), &mut dependencies)?;
    let bytes: usize = dependencies.iter().map(|(_, text)| text.len()).sum();
    if bytes > DEPENDENCY_BYTES_MAX {
        let what = "the size of the references in bytes";
        return Err(SchemaError::Limit { what, max: DEPENDENCY_BYTES_MAX });
    }
    let name = definition.schema_type.as_deref().unwrap_or(SchemaType::Avro.name());
    let schema_type = SchemaType::from_name(name).ok_or_else(|| SchemaError::Invalid {
        reason: "schemaType must be AVRO, PROTOBUF or JSON".to_owned(),
    })?;
    let text = definition.schema.as_str();
    check_size(text)?;
    Ok(Source { schema_type, text, dependencies, is_renumbered: false, id: None })
}

pub(crate) fn check_size(text: &str) -> Result<(), SchemaError> {
    match text.len() > SCHEMA_BYTES_MAX {
        true => Err(SchemaError::TooLarge { bytes: text.len(), max: SCHEMA_BYTES_MAX }),
        false => Ok(()),
    }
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
    found: &mut Vec<(&'a str, &'a str)>,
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
        found.push((&reference.name, &target.definition.schema));
    }
    Ok(())
}

pub(crate) fn unresolved(subject: &str, version: i32) -> SchemaError {
    let reason = format!("the reference to version {version} of subject '{subject}' is not found");
    SchemaError::Invalid { reason }
}
