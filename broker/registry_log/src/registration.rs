//! Assigns the id, the GUID and the version number of a schema.

use std::sync::Arc;

use serde_json::{Map, Value};

use crate::change::Change;
use crate::context::Context;
use crate::entry::{Definition, Entry, Version};
use crate::error::RegistryError;
use crate::guid::Guid;
use crate::json_text::JsonText;
use crate::schema_id::SchemaId;
use crate::settings::{Mode, check_writable};
use crate::store::Store;

/// A request to add a schema to a subject.
#[derive(Clone, Debug, Default)]
pub struct Registration {
    pub subject: String,
    pub definition: Definition,
    /// Required in import mode, and not allowed otherwise.
    pub id: Option<i32>,
    /// Outside import mode it must be the next one.
    pub version: Option<i32>,
    /// See [`Version::other`].
    pub other: Map<String, Value>,
}

impl Registration {
    /// Whether `existing`, a version of the subject with an equivalent schema, satisfies it.
    pub fn is_satisfied_by(&self, existing: &Version) -> bool {
        !existing.deleted
            && self.id.is_none_or(|id| id == existing.id)
            && self.version.is_none_or(|version| version == existing.version)
    }

    /// # Errors
    /// If the subject's mode does not allow the request.
    pub fn check_mode(&self, store: &Store) -> Result<Mode, RegistryError> {
        let subject = Some(self.subject.as_str());
        match (check_writable(store, subject)?, self.id) {
            (mode @ Mode::Import, None) => {
                Err(mode.error(subject, "is not in read-write mode, so a schema needs an id"))
            }
            (mode @ Mode::ReadWrite, Some(_)) => {
                Err(mode.error(subject, "is not in import mode, so a schema cannot have an id"))
            }
            (Mode::ReadWrite, None) => {
                check_new_context(store, Context::of(&self.subject)).map(|()| Mode::ReadWrite)
            }
            (mode, _) => Ok(mode),
        }
    }

    /// Whether checks of the request against `checked` hold for `later` too. They depend on the
    /// subject's versions, config and mode, on the references, and on the holder of the id.
    pub fn is_unaffected(&self, checked: &Store, later: &Store) -> bool {
        let (subject, context) = (self.subject.as_str(), Context::of(&self.subject));
        let inputs = |store: &Store| {
            let references =
                self.definition.references.iter().filter_map(|it| {
                    store.version(&it.target(context), Some(it.version), true).ok()
                });
            let holder = self.id.and_then(|id| store.with_id(context, id).next());
            // Every change to a version replaces it.
            let versions: Vec<*const Version> =
                store.versions(subject).chain(references).chain(holder).map(Arc::as_ptr).collect();
            (versions, store.settings(Some(subject)), Mode::of(store, Some(subject)))
        };
        inputs(checked) == inputs(later)
    }
}

/// Anyone who may register could evade a read-only default context by naming a new one. So that
/// needs a mode of its own, which only an administrator can set.
fn check_new_context(store: &Store, context: Context<'_>) -> Result<(), RegistryError> {
    let is_known =
        store.has_context(context) || store.own_mode(context.scope().as_deref()).is_some();
    match Mode::of(store, None) {
        mode @ (Mode::ReadOnly | Mode::ReadOnlyOverride) if !is_known => {
            Err(mode.error(None, "is in read-only mode, so a new context needs a mode of its own"))
        }
        _ => Ok(()),
    }
}

/// Plans a registration. Equal definitions share an id across the subjects of a context. The
/// caller has checked the schema, its references and its compatibility against the same store.
///
/// # Errors
/// If the mode does not allow it, or its id or version is not available.
pub fn register(
    store: &Store,
    request: &Registration,
) -> Result<Change<Arc<Version>>, RegistryError> {
    let Registration { subject, definition, .. } = request;
    let context = Context::of(subject);
    let equal = || store.with_definition(definition).filter(|it| it.context() == context);
    if let Some(existing) = equal().find(|it| it.subject == *subject && request.is_satisfied_by(it))
    {
        return Ok(Change { entries: Vec::new(), response: existing.clone() });
    }
    let mode = request.check_mode(store)?;
    let id = match request.id.or_else(|| equal().next().map(|it| it.id)) {
        Some(id) => id,
        None => after(store.id_max(context), "id")?,
    };
    if store.with_id(context, id).next().is_some_and(|it| it.definition != *definition) {
        return Err(RegistryError::IdTaken { id });
    }
    let version = choose_version(store, request, mode, id)?;
    // Confluent's registry knows one version per id and subject, so a soft deleted one gives way.
    let replaced = equal().filter(|it| it.subject == *subject && it.deleted && it.id == id);
    let replaced =
        replaced.filter(|it| it.version < version && store.referrers(it).next().is_none());
    let entry = |version, value| Entry::Schema { subject: subject.clone(), version, value };
    let mut entries: Vec<Entry> = replaced.map(|it| entry(it.version, None)).collect();
    if !store.has_context(context) {
        entries.insert(0, Entry::Context { name: context.0.to_owned(), exists: true });
    }
    let (subject, definition) = (subject.clone(), definition.clone());
    let other = request.other.iter().map(|(name, it)| (name.clone(), JsonText::of(it))).collect();
    let mut new = Version { subject, version, id, definition, other, ..Version::default() };
    choose_guid(store, &new, mode).assign(&mut new);
    let new = Arc::new(new);
    entries.push(entry(version, Some(new.clone())));
    Ok(Change { entries, response: new })
}

/// An import keeps its GUID, because the text that is stored here may have another digest.
fn choose_guid(store: &Store, new: &Version, mode: Mode) -> Guid {
    let imported = Guid::requested(&new.other).filter(|_| mode == Mode::Import);
    let shared = || store.with_id(new.context(), new.id).next().map(|it| it.guid());
    let is_same = |other: &Arc<Version>| {
        let mut references = new.definition.references.iter();
        other.definition == new.definition
            && references.all(|it| it.target(other.context()) == it.target(new.context()))
    };
    let mut guid = imported.or_else(shared).unwrap_or_else(|| Guid::of(&new.definition));
    while !store.named(SchemaId::Guid(guid)).all(is_same) {
        guid = guid.next();
    }
    guid
}

fn choose_version(
    store: &Store,
    request: &Registration,
    mode: Mode,
    id: i32,
) -> Result<i32, RegistryError> {
    let next =
        after(store.versions(&request.subject).next_back().map_or(0, |it| it.version), "version");
    let Some(version) = request.version else { return next };
    if mode != Mode::Import {
        let next = next?;
        return (version == next)
            .then_some(next)
            .ok_or(RegistryError::NotNextVersion { version, next });
    }
    match store.version(&request.subject, Some(version), true) {
        Ok(taken) if taken.id != id => Err(RegistryError::VersionTaken { version }),
        _ => Ok(version),
    }
}

fn after(last: i32, what: &'static str) -> Result<i32, RegistryError> {
    last.checked_add(1).ok_or(RegistryError::Exhausted { what })
}
