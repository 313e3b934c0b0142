//! Compatibility levels and modes, and changes of them.

use crate::change::Change;
use crate::entry::{Entry, Settings};
use crate::error::RegistryError;
use crate::store::{Store, inheritance};

/// Which versions a new schema is checked against, and in which directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    pub name: &'static str,
    /// The new schema must read old data.
    pub is_backward: bool,
    /// Old schemas must read new data.
    pub is_forward: bool,
    /// All versions count, not only the latest.
    pub is_transitive: bool,
}

const fn level(
    name: &'static str,
    is_backward: bool,
    is_forward: bool,
    is_transitive: bool,
) -> Level {
    Level { name, is_backward, is_forward, is_transitive }
}

impl Level {
    /// The first is the default.
    pub const ALL: [Level; 7] = [
        level("BACKWARD", true, false, false),
        level("BACKWARD_TRANSITIVE", true, false, true),
        level("FORWARD", false, true, false),
        level("FORWARD_TRANSITIVE", false, true, true),
        level("FULL", true, true, false),
        level("FULL_TRANSITIVE", true, true, true),
        level("NONE", false, false, false),
    ];
    /// The field of a config that holds the level.
    pub const FIELD: &str = "compatibilityLevel";

    pub fn from_name(name: &str) -> Option<Level> {
        Level::ALL.into_iter().find(|level| level.name.eq_ignore_ascii_case(name))
    }

    /// The level in effect for a subject or a context.
    pub fn of(store: &Store, subject: Option<&str>) -> Level {
        let name = store.setting(subject, Level::FIELD).and_then(|it| it.as_str());
        name.and_then(Level::from_name).unwrap_or(Level::ALL[0])
    }
}

/// Which changes a subject accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    ReadWrite,
    ReadOnly,
    /// On a context, it also applies to subjects that have a mode of their own.
    ReadOnlyOverride,
    /// Registrations bring their id, and are not checked for compatibility.
    Import,
}

impl Mode {
    pub const ALL: [Mode; 4] =
        [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import];

    pub fn name(self) -> &'static str {
        match self {
            Mode::ReadWrite => "READWRITE",
            Mode::ReadOnly => "READONLY",
            Mode::ReadOnlyOverride => "READONLY_OVERRIDE",
            Mode::Import => "IMPORT",
        }
    }

    pub fn from_name(name: &str) -> Option<Mode> {
        Mode::ALL.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name))
    }

    /// The mode in effect for a subject or a context. An unknown mode allows no changes.
    pub fn of(store: &Store, subject: Option<&str>) -> Mode {
        let own = inheritance(subject).map(|scope| {
            store.own_mode(scope.as_deref()).map(|it| Mode::from_name(it).unwrap_or(Mode::ReadOnly))
        });
        match own.contains(&Some(Mode::ReadOnlyOverride)) {
            true => Mode::ReadOnlyOverride,
            false => own.into_iter().flatten().next().unwrap_or(Mode::ReadWrite),
        }
    }

    pub(crate) fn error(self, subject: Option<&str>, hint: &'static str) -> RegistryError {
        RegistryError::WrongMode {
            subject: subject.map(Into::into),
            mode: self.name().into(),
            hint,
        }
    }
}

/// # Errors
/// If the subject, or the registry, is read-only.
pub fn check_writable(store: &Store, subject: Option<&str>) -> Result<Mode, RegistryError> {
    match Mode::of(store, subject) {
        mode @ (Mode::ReadOnly | Mode::ReadOnlyOverride) => {
            Err(mode.error(subject, "is in read-only mode"))
        }
        mode => Ok(mode),
    }
}

/// Sets some fields of a config and keeps the others. A null removes its field.
///
/// # Errors
/// If the subject is read-only.
pub fn set_config(
    store: &Store,
    subject: Option<&str>,
    fields: &Settings,
) -> Result<Change<()>, RegistryError> {
    check_writable(store, subject)?;
    let mut settings = store.own_config(subject).cloned().unwrap_or_default();
    settings.extend(fields.clone());
    settings.retain(|_, value| !value.is_null());
    let entry = Entry::Config { subject: subject.map(Into::into), value: Some(settings) };
    Ok(Change { entries: vec![entry], response: () })
}

/// # Errors
/// If the subject is read-only or has no config.
pub fn delete_config(store: &Store, subject: Option<&str>) -> Result<Change<()>, RegistryError> {
    check_writable(store, subject)?;
    if let Some(subject) = subject.filter(|_| store.own_config(subject).is_none()) {
        return Err(RegistryError::SubjectNotFound { subject: subject.to_owned() });
    }
    let entry = Entry::Config { subject: subject.map(Into::into), value: None };
    Ok(Change { entries: vec![entry], response: () })
}

/// Sets or removes a mode. The response is the previous mode.
///
/// # Errors
/// If an import would start in a scope that has schemas, or there is no mode to remove.
pub fn set_mode(
    store: &Store,
    subject: Option<&str>,
    mode: Option<Mode>,
    force: bool,
) -> Result<Change<Mode>, RegistryError> {
    let previous = Mode::of(store, subject);
    let starts_import = mode == Some(Mode::Import) && previous != Mode::Import;
    if starts_import && !force && store.in_scope(subject).any(|it| !it.deleted) {
        return Err(RegistryError::NotEmpty);
    }
    if let Some(subject) = subject.filter(|_| mode.is_none() && store.own_mode(subject).is_none()) {
        return Err(RegistryError::SubjectNotFound { subject: subject.to_owned() });
    }
    let (subject, value) = (subject.map(Into::into), mode.map(|mode| mode.name().to_owned()));
    Ok(Change { entries: vec![Entry::Mode { subject, value }], response: previous })
}
