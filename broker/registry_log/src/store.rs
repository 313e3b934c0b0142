//! The registry's state at an offset of `_schemas`.
//!
//! The maps are persistent, so a clone takes constant time and serves as a snapshot.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use limiter::name_pattern;

use crate::capacity::{config_bytes, named_bytes, version_bytes};
use crate::context::Context;
use crate::entry::{Definition, Entry, Settings, Version};
use crate::error::RegistryError;
use crate::guid::Guid;
use crate::schema_id::SchemaId;

/// A subject and a version number.
type VersionKey = (String, i32);
/// Finds the versions that have a `K`.
type Index<K> = OrdMap<(K, VersionKey), Arc<Version>>;

/// All versions, configs and modes. "Version" includes soft deleted ones unless stated otherwise.
#[derive(Clone, Default)]
pub struct Store {
    versions: OrdMap<VersionKey, Arc<Version>>,
    by_id: Index<i32>,
    by_guid: Index<Guid>,
    by_hash: Index<u64>,
    by_reference: Index<VersionKey>,
    /// By scope; the empty name is the default context.
    configs: OrdMap<String, Settings>,
    modes: OrdMap<String, String>,
    /// By context.
    id_max: OrdMap<String, i32>,
    /// The contexts that have a record or a version.
    contexts: OrdSet<String>,
    bytes: usize,
    pub(crate) next_offset: i64,
    /// Whether the store has ever reached the end of the log.
    pub(crate) is_loaded: bool,
}

impl Store {
    /// An empty store for a log that starts at this offset.
    pub fn starting_at(next_offset: i64) -> Store {
        Store { next_offset, ..Store::default() }
    }

    /// The offset of the first record that the store does not reflect.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// An estimate of the memory that the state takes. It is the same on every node.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory of the versions, by the pattern of their subjects. Visits every version.
    pub fn bytes_by_pattern(&self) -> OrdMap<String, usize> {
        let mut sums = OrdMap::new();
        for version in self.versions.values() {
            *sums.entry(name_pattern(&version.subject)).or_default() += version_bytes(version);
        }
        sums
    }

    pub(crate) fn context_count(&self) -> usize {
        self.contexts.len()
    }

    /// The highest id that was ever assigned in a context.
    pub fn id_max(&self, context: Context<'_>) -> i32 {
        self.id_max.get(context.0).copied().unwrap_or(0)
    }

    /// The contexts other than the default, by name.
    pub fn contexts(&self) -> impl Iterator<Item = Context<'_>> {
        self.contexts.iter().map(|name| Context(name))
    }

    pub(crate) fn has_context(&self, context: Context<'_>) -> bool {
        context.is_default() || self.contexts.contains(context.0)
    }

    pub fn apply(&mut self, entry: Entry) {
        match entry {
            Entry::Schema { subject, version, value } => self.put((subject, version), value),
            Entry::Config { subject, value } => {
                let scope = subject.unwrap_or_default();
                self.bytes += value.as_ref().map_or(0, |new| config_bytes(&scope, new));
                self.bytes -= self.configs.get(&scope).map_or(0, |old| config_bytes(&scope, old));
                set(&mut self.configs, scope, value);
            }
            Entry::Mode { subject, value } => {
                let scope = subject.unwrap_or_default();
                self.bytes += value.as_ref().map_or(0, |_| named_bytes(&scope));
                self.bytes -= self.modes.get(&scope).map_or(0, |_| named_bytes(&scope));
                set(&mut self.modes, scope, value);
            }
            Entry::DeleteSubject { subject, version: last } => {
                let live = self.live_versions(&subject).filter(|it| Some(it.version) <= last);
                for old in live.cloned().collect::<Vec<_>>() {
                    let deleted = Version { deleted: true, ..Version::clone(&old) };
                    self.put((subject.clone(), old.version), Some(Arc::new(deleted)));
                }
            }
            Entry::ClearSubject { subject } => {
                let deleted = self.in_scope(subject.as_deref()).filter(|it| it.deleted);
                for old in deleted.cloned().collect::<Vec<_>>() {
                    self.put((old.subject.clone(), old.version), None);
                }
            }
            Entry::IdMax { context, id } => self.raise_id_max(Context(&context), id),
            Entry::Context { name, exists: true } => self.add_context(Context(&name)),
            Entry::Context { name, exists: false } => {
                if self.in_context(Context(&name), "").next().is_none()
                    && self.contexts.remove(&name).is_some()
                {
                    self.bytes -= named_bytes(&name);
                }
            }
        }
    }

    fn raise_id_max(&mut self, context: Context<'_>, id: i32) {
        if id > self.id_max(context) && self.id_max.insert(context.0.to_owned(), id).is_none() {
            self.bytes += named_bytes(context.0);
        }
    }

    fn add_context(&mut self, context: Context<'_>) {
        if !self.has_context(context) {
            self.contexts.insert(context.0.to_owned());
            self.bytes += named_bytes(context.0);
        }
    }

    fn put(&mut self, key: VersionKey, value: Option<Arc<Version>>) {
        if let Some(old) = self.versions.remove(&key) {
            self.index(&key, &old, None);
            self.bytes -= version_bytes(&old);
        }
        if let Some(new) = value {
            self.raise_id_max(new.context(), new.id);
            self.add_context(new.context());
            self.index(&key, &new, Some(&new));
            self.bytes += version_bytes(&new);
            self.versions.insert(key, new);
        }
    }

    /// Sets or removes the index entries of a version.
    fn index(&mut self, key: &VersionKey, of: &Version, value: Option<&Arc<Version>>) {
        set(&mut self.by_id, (of.id, key.clone()), value.cloned());
        set(&mut self.by_guid, (of.guid(), key.clone()), value.cloned());
        set(&mut self.by_hash, (hash(&of.definition), key.clone()), value.cloned());
        for reference in &of.definition.references {
            let target = (reference.target(of.context()).into_owned(), reference.version);
            set(&mut self.by_reference, (target, key.clone()), value.cloned());
        }
    }

    /// The versions of a context's subjects whose names have this prefix, by subject and number.
    pub fn in_context<'a>(
        &'a self,
        context: Context<'a>,
        prefix: &str,
    ) -> impl Iterator<Item = &'a Arc<Version>> + use<'a> {
        let prefix = context.subject(prefix).into_owned();
        let from = self.versions.range((prefix.clone(), i32::MIN)..).map(|(_, it)| it);
        let matching = from.take_while(move |it| it.subject.starts_with(&prefix));
        matching.filter(move |it| it.context() == context)
    }

    /// The versions of a subject or a context. Without a scope, and in the global context, all.
    pub fn in_scope<'a>(
        &'a self,
        scope: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Arc<Version>> {
        let scope = scope.filter(|it| Context::of(it) != Context::GLOBAL).unwrap_or_default();
        let is_subject = !Context::split(scope).1.is_empty();
        let from = self.versions.range((scope.to_owned(), i32::MIN)..).map(|(_, it)| it);
        from.take_while(move |it| match is_subject {
            true => it.subject == scope,
            false => it.subject.starts_with(scope),
        })
    }

    /// The subjects that a reader means by this name. Consumers often know no context, so a name
    /// that the default context lacks stands for the subjects of that name in the others. If the
    /// default context has it, their ids would be mistaken for its own.
    pub fn namesakes(&self, subject: &str) -> Vec<String> {
        let exists = |subject: &str| self.versions(subject).next().is_some();
        let mut subjects = Vec::new();
        if Context::of(subject).is_default() && !exists(subject) {
            let all = self.contexts().map(|context| context.subject(subject).into_owned());
            subjects.extend(all.filter(|it| exists(it)));
        }
        if subjects.is_empty() { vec![subject.to_owned()] } else { subjects }
    }

    /// The versions of a subject, oldest first.
    pub fn versions(
        &self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &Arc<Version>> + use<'_> {
        let keys = (subject.to_owned(), i32::MIN)..=(subject.to_owned(), i32::MAX);
        self.versions.range(keys).map(|(_, it)| it)
    }

    /// The versions of a subject that are not soft deleted, oldest first.
    pub fn live_versions(
        &self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &Arc<Version>> + use<'_> {
        self.versions(subject).filter(|it| !it.deleted)
    }

    /// The highest version number of a subject.
    ///
    /// # Errors
    /// If the subject does not exist.
    pub fn last_number(&self, subject: &str, with_deleted: bool) -> Result<i32, RegistryError> {
        let last = self.versions(subject).rfind(|it| with_deleted || !it.deleted);
        let not_found = || RegistryError::SubjectNotFound { subject: subject.to_owned() };
        last.map(|it| it.version).ok_or_else(not_found)
    }

    /// A version by number, or the latest, which is never a soft deleted one.
    ///
    /// # Errors
    /// If the subject or the version does not exist.
    pub fn version(
        &self,
        subject: &str,
        number: Option<i32>,
        with_deleted: bool,
    ) -> Result<&Arc<Version>, RegistryError> {
        self.last_number(subject, with_deleted)?;
        let found = match number {
            Some(number) => self.versions.get(&(subject.to_owned(), number)),
            None => self.live_versions(subject).next_back(),
        };
        let found = found.filter(|it| with_deleted || !it.deleted);
        found.ok_or(RegistryError::VersionNotFound { version: number.unwrap_or(-1) })
    }

    /// The versions of a context that have this id.
    pub fn with_id<'a>(
        &'a self,
        context: Context<'a>,
        id: i32,
    ) -> impl Iterator<Item = &'a Arc<Version>> {
        find(&self.by_id, id).filter(move |it| it.context() == context)
    }

    /// The versions of all contexts that have this id or GUID, by subject.
    pub fn named(&self, id: SchemaId) -> impl Iterator<Item = &Arc<Version>> {
        let (by_id, by_guid) = match id {
            SchemaId::Number(id) => (Some(find(&self.by_id, id)), None),
            SchemaId::Guid(guid) => (None, Some(find(&self.by_guid, guid))),
        };
        by_id.into_iter().flatten().chain(by_guid.into_iter().flatten())
    }

    /// The version with this id or GUID in `subject`, or else in a subject of that name in another
    /// context. Records keep their meaning when their subject appears in the default context too.
    pub fn named_in(&self, id: SchemaId, subject: &str) -> Option<&Arc<Version>> {
        let found = self
            .named(id)
            .filter(|it| it.subject == subject || Context::split(&it.subject).1 == subject);
        // The order of subjects is not that of their contexts: `:.a2:s` precedes `:.a:s`.
        found.min_by(|a, b| a.context().cmp(&b.context()))
    }

    /// Whether one of the [`Store::namesakes`] of `subject` has the schema. With `is_prefix`, any
    /// subject of any context counts whose name starts with `subject`.
    pub fn is_registered(&self, id: SchemaId, subject: &str, is_prefix: bool) -> bool {
        if is_prefix {
            return self.named(id).any(|it| Context::split(&it.subject).1.starts_with(subject));
        }
        let is_lacking = self.versions(subject).next().is_none();
        self.named_in(id, subject).is_some_and(|it| is_lacking || it.subject == subject)
    }

    /// The versions of all contexts that have exactly this definition.
    pub fn with_definition(&self, definition: &Definition) -> impl Iterator<Item = &Arc<Version>> {
        find(&self.by_hash, hash(definition)).filter(move |it| it.definition == *definition)
    }

    /// The versions that refer to this one.
    pub fn referrers(&self, to: &Version) -> impl Iterator<Item = &Arc<Version>> + use<'_> {
        find(&self.by_reference, (to.subject.clone(), to.version))
    }

    /// The config that is set on a subject or a context itself.
    pub fn own_config(&self, subject: Option<&str>) -> Option<&Settings> {
        self.configs.get(subject.unwrap_or_default())
    }

    /// The mode that is set on a subject or a context itself.
    pub fn own_mode(&self, subject: Option<&str>) -> Option<&str> {
        self.modes.get(subject.unwrap_or_default()).map(String::as_str)
    }

    /// A field of the scope's config, or else the one that it inherits.
    pub fn setting(&self, subject: Option<&str>, name: &str) -> Option<&serde_json::Value> {
        inheritance(subject).iter().find_map(|scope| self.own_config(scope.as_deref())?.get(name))
    }

    /// The fields of the scope's config, and those that it inherits.
    pub fn settings(&self, subject: Option<&str>) -> Settings {
        let scopes = inheritance(subject).into_iter().rev();
        scopes.filter_map(|it| self.own_config(it.as_deref())).flat_map(Settings::clone).collect()
    }
}

/// A scope, its context and the global context.
pub(crate) fn inheritance(subject: Option<&str>) -> [Option<String>; 3] {
    let context = Context::of(subject.unwrap_or_default());
    [subject.map(Into::into), context.scope(), Context::GLOBAL.scope()]
}

fn set<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

fn find<K: Ord + Clone>(index: &Index<K>, key: K) -> impl Iterator<Item = &Arc<Version>> {
    let from = index.range((key.clone(), (String::new(), i32::MIN))..);
    from.take_while(move |((found, _), _)| *found == key).map(|(_, it)| it)
}

fn hash(definition: &Definition) -> u64 {
    let mut hasher = DefaultHasher::new();
    definition.hash(&mut hasher);
    hasher.finish()
}
