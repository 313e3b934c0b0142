//! The registry's state at an offset of `_schemas`.
//!
//! The maps are persistent, so a clone takes constant time and serves as a snapshot.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use imbl::OrdMap;

use crate::entry::{Definition, Entry, Settings, Version};
use crate::error::RegistryError;

/// A subject and a version number.
type VersionKey = (String, i32);
/// Finds the versions that have a `K`.
type Index<K> = OrdMap<(K, VersionKey), Arc<Version>>;

/// All versions, configs and modes. "Version" includes soft deleted ones unless stated otherwise.
#[derive(Clone, Default)]
pub struct Store {
    versions: OrdMap<VersionKey, Arc<Version>>,
    by_id: Index<i32>,
    by_hash: Index<u64>,
    by_reference: Index<VersionKey>,
    /// By subject; the empty name is the whole registry.
    configs: OrdMap<String, Settings>,
    modes: OrdMap<String, String>,
    id_max: i32,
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

    /// The highest id that was ever assigned.
    pub fn id_max(&self) -> i32 {
        self.id_max
    }

    pub fn apply(&mut self, entry: Entry) {
        match entry {
            Entry::Schema { subject, version, value } => self.put((subject, version), value),
            Entry::Config { subject, value } => {
                set(&mut self.configs, subject.unwrap_or_default(), value)
            }
            Entry::Mode { subject, value } => {
                set(&mut self.modes, subject.unwrap_or_default(), value)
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
            Entry::IdMax(id) => self.id_max = self.id_max.max(id),
        }
    }

    fn put(&mut self, key: VersionKey, value: Option<Arc<Version>>) {
        if let Some(old) = self.versions.remove(&key) {
            self.index(&key, &old, None);
        }
        if let Some(new) = value {
            self.id_max = self.id_max.max(new.id);
            self.index(&key, &new, Some(&new));
            self.versions.insert(key, new);
        }
    }

    /// Sets or removes the index entries of a version.
    fn index(&mut self, key: &VersionKey, of: &Version, value: Option<&Arc<Version>>) {
        set(&mut self.by_id, (of.id, key.clone()), value.cloned());
        set(&mut self.by_hash, (hash(&of.definition), key.clone()), value.cloned());
        for reference in &of.definition.references {
            let target = (reference.subject.clone(), reference.version);
            set(&mut self.by_reference, (target, key.clone()), value.cloned());
        }
    }

    /// The versions of all subjects with this prefix, by subject and number.
    pub fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Version>> {
        let from = self.versions.range((prefix.to_owned(), i32::MIN)..).map(|(_, it)| it);
        from.take_while(move |it| it.subject.starts_with(prefix))
    }

    /// The versions of a subject, or of all subjects.
    pub fn in_scope<'a>(
        &'a self,
        subject: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Arc<Version>> {
        let from = self.with_prefix(subject.unwrap_or_default());
        from.take_while(move |it| subject.is_none_or(|subject| it.subject == subject))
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

    /// The versions that have this id.
    pub fn with_id(&self, id: i32) -> impl Iterator<Item = &Arc<Version>> {
        find(&self.by_id, id)
    }

    /// The versions that have exactly this definition.
    pub fn with_definition(&self, definition: &Definition) -> impl Iterator<Item = &Arc<Version>> {
        find(&self.by_hash, hash(definition)).filter(move |it| it.definition == *definition)
    }

    /// The versions that refer to this one.
    pub fn referrers(&self, to: &Version) -> impl Iterator<Item = &Arc<Version>> + use<'_> {
        find(&self.by_reference, (to.subject.clone(), to.version))
    }

    /// The config that is set on a subject itself, or on the registry.
    pub fn own_config(&self, subject: Option<&str>) -> Option<&Settings> {
        self.configs.get(subject.unwrap_or_default())
    }

    /// The mode that is set on a subject itself, or on the registry.
    pub fn own_mode(&self, subject: Option<&str>) -> Option<&str> {
        self.modes.get(subject.unwrap_or_default()).map(String::as_str)
    }

    /// A field of the subject's config, or else of the registry's.
    pub fn setting(&self, subject: Option<&str>, name: &str) -> Option<&serde_json::Value> {
        [subject, None].into_iter().find_map(|scope| self.own_config(scope)?.get(name))
    }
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
