//! Soft and permanent deletion. A soft deleted version is hidden, but its id still resolves.

use std::sync::Arc;

use crate::change::Change;
use crate::context::Context;
use crate::entry::{Entry, Version};
use crate::error::RegistryError;
use crate::settings::check_writable;
use crate::store::Store;

/// Plans the deletion of one version. The response is its number.
///
/// # Errors
/// If it does not exist, is in the wrong state, is referenced or is read-only.
pub fn delete_version(
    store: &Store,
    subject: &str,
    version: i32,
    is_permanent: bool,
) -> Result<Change<i32>, RegistryError> {
    let found = store.version(subject, Some(version), true)?;
    check_writable(store, Some(subject))?;
    match (is_permanent, found.deleted) {
        (false, true) => {
            return Err(RegistryError::VersionSoftDeleted { subject: subject.into(), version });
        }
        (true, false) => {
            return Err(RegistryError::VersionNotSoftDeleted { subject: subject.into(), version });
        }
        _ => check_unreferenced(store, found, |it| is_permanent || !it.deleted)?,
    }
    let entries = match is_permanent {
        true => tombstones(store, subject, &[version]),
        false => {
            let value = Some(Arc::new(Version { deleted: true, ..Version::clone(found) }));
            vec![Entry::Schema { subject: subject.to_owned(), version, value }]
        }
    };
    Ok(Change { entries, response: version })
}

/// Plans the deletion of a subject. The response lists the deleted versions.
///
/// # Errors
/// If it does not exist, is in the wrong state, is referenced or is read-only.
pub fn delete_subject(
    store: &Store,
    subject: &str,
    is_permanent: bool,
) -> Result<Change<Vec<i32>>, RegistryError> {
    let last = store.last_number(subject, true)?;
    check_writable(store, Some(subject))?;
    match (is_permanent, store.live_versions(subject).next()) {
        (false, None) => return Err(RegistryError::SubjectSoftDeleted { subject: subject.into() }),
        (true, Some(_)) => {
            return Err(RegistryError::SubjectNotSoftDeleted { subject: subject.into() });
        }
        _ => {}
    }
    let is_affected = |it: &Version| is_permanent || !it.deleted;
    let mut numbers = Vec::new();
    for version in store.versions(subject).filter(|it| is_affected(it)) {
        check_unreferenced(store, version, |it| it.subject != subject && is_affected(it))?;
        numbers.push(version.version);
    }
    let entries = match is_permanent {
        true => tombstones(store, subject, &numbers),
        false => vec![Entry::DeleteSubject { subject: subject.to_owned(), version: Some(last) }],
    };
    Ok(Change { entries, response: numbers })
}

/// Plans the deletion of an empty context. Its config, its mode and its highest id remain.
///
/// # Errors
/// If it has a version, even a soft deleted one.
pub fn delete_context(store: &Store, context: Context<'_>) -> Result<Change<()>, RegistryError> {
    let name = context.0.to_owned();
    if store.in_context(context, "").next().is_some() {
        return Err(RegistryError::ContextNotEmpty { context: name });
    }
    let entry = store.has_context(context).then_some(Entry::Context { name, exists: false });
    Ok(Change { entries: entry.into_iter().collect(), response: () })
}

fn check_unreferenced(
    store: &Store,
    target: &Version,
    counts: impl Fn(&Version) -> bool,
) -> Result<(), RegistryError> {
    let Some(referrer) = store.referrers(target).find(|it| counts(it)) else { return Ok(()) };
    let (subject, version) = (target.subject.clone(), target.version);
    Err(RegistryError::Referenced { subject, version, id: referrer.id })
}

/// With its last version, a subject also loses its config and mode.
fn tombstones(store: &Store, subject: &str, versions: &[i32]) -> Vec<Entry> {
    let name = || subject.to_owned();
    let context = Context::of(subject);
    let mut entries =
        vec![Entry::IdMax { context: context.0.to_owned(), id: store.id_max(context) }];
    entries.extend(versions.iter().map(|it| Entry::Schema {
        subject: name(),
        version: *it,
        value: None,
    }));
    if store.versions(subject).nth(versions.len()).is_none() {
        entries.push(Entry::DeleteSubject { subject: name(), version: None });
        entries.push(Entry::Config { subject: Some(name()), value: None });
        entries.push(Entry::Mode { subject: Some(name()), value: None });
    }
    entries
}
