//! The limits on the registry's state.
//!
//! They apply to planned changes only. A store loads whatever the log holds, and one that exceeds
//! a limit still accepts every change that does not make it larger.

use limiter::{name_pattern, room_for};

use crate::entry::{Entry, Settings, Version};
use crate::error::RegistryError;
use crate::store::Store;

/// The metadata, rules and further fields of one version, inherited or not.
pub const ANNOTATION_BYTES_MAX: usize = 256 << 10;
/// A lookup of a subject that the default context lacks visits every context.
pub const CONTEXTS_MAX: usize = 1_000;
/// The memory of one entry of a map, apart from its strings.
const ENTRY_BYTES: usize = 192;
/// A version is in four maps, and has its subject once more itself.
const VERSION_COPIES: usize = 5;

/// Checks that `store` has room for `entries`. `bytes_max` is the limit on [`Store::bytes`].
///
/// # Errors
/// If they exceed a limit.
pub fn check_capacity(
    store: &Store,
    entries: &[Entry],
    bytes_max: usize,
) -> Result<(), RegistryError> {
    // An administrator must be able to configure a full registry, or make it read-only.
    if let [Entry::Mode { subject: None, .. } | Entry::Config { subject: None, .. }] = entries {
        return Ok(());
    }
    let mut after = store.clone();
    for entry in entries {
        if let Entry::Schema { value: Some(new), .. } = entry
            && !new.deleted
            && annotation_bytes(new) > ANNOTATION_BYTES_MAX
        {
            let (bytes, max) = (annotation_bytes(new), ANNOTATION_BYTES_MAX);
            return Err(RegistryError::AnnotationsTooLarge { bytes, max });
        }
        after.apply(entry.clone());
    }
    if after.context_count() > store.context_count().max(CONTEXTS_MAX) {
        return Err(RegistryError::TooManyContexts { max: CONTEXTS_MAX });
    }
    if after.bytes() > store.bytes().max(bytes_max)
        && after.bytes() - store.bytes() > reserved_room(store, entries, bytes_max)
    {
        return Err(RegistryError::Full { bytes_max });
    }
    Ok(())
}

/// What a full registry has left for a new version, unless subjects like its own have filled it.
fn reserved_room(store: &Store, entries: &[Entry], bytes_max: usize) -> usize {
    let room = entries.iter().find_map(|entry| {
        let Entry::Schema { value: Some(new), .. } = entry else { return None };
        let held = store.bytes_by_pattern().get(&name_pattern(&new.subject)).copied();
        Some(room_for(held.unwrap_or(0), store.bytes(), bytes_max))
    });
    room.unwrap_or(0)
}

fn annotation_bytes(version: &Version) -> usize {
    let contract = version.definition.metadata.iter().chain(&version.definition.rule_set);
    let other = version.other.iter().map(|(name, it)| named_bytes(name) + it.as_str().len());
    contract.map(|it| it.as_str().len()).chain(other).sum()
}

pub(crate) fn version_bytes(version: &Version) -> usize {
    let (key, definition) = (named_bytes(&version.subject), &version.definition);
    // The index entry of a reference has the subject, and the target with its context.
    let references = definition.references.iter();
    let references = references.map(|it| 2 * (key + it.subject.len()) + it.name.len());
    VERSION_COPIES * key
        + definition.schema.len()
        + annotation_bytes(version)
        + references.sum::<usize>()
}

pub(crate) fn config_bytes(scope: &str, config: &Settings) -> usize {
    let fields = config.iter().map(|(name, it)| named_bytes(name) + it.to_string().len());
    // The first node of the fields' tree has room for eleven.
    named_bytes(scope) + 3 * ENTRY_BYTES + fields.sum::<usize>()
}

pub(crate) fn named_bytes(name: &str) -> usize {
    ENTRY_BYTES + name.len()
}
