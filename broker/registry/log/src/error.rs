//! Why the registry's state does not allow a request.

/// A rejected request. The messages of the "not found" errors are those that clients know.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    #[error("Subject '{subject}' not found.")]
    SubjectNotFound { subject: String },
    #[error("Version {version} not found.")]
    VersionNotFound { version: i32 },
    #[error("Subject '{subject}' was soft deleted. Set permanent=true to delete it permanently.")]
    SubjectSoftDeleted { subject: String },
    #[error("Subject '{subject}' must be soft deleted before it is deleted permanently.")]
    SubjectNotSoftDeleted { subject: String },
    #[error("Version {version} was soft deleted. Set permanent=true to delete it permanently.")]
    VersionSoftDeleted { version: i32 },
    #[error("Version {version} must be soft deleted before it is deleted permanently.")]
    VersionNotSoftDeleted { version: i32 },
    #[error("Version {version} of '{subject}' is referenced by the schema with id {id}.")]
    Referenced { subject: String, version: i32, id: i32 },
    #[error("The next version of the subject is {next}, not {version}.")]
    NotNextVersion { version: i32, next: i32 },
    #[error("{} is in {mode} mode; {hint}.", scope_name(subject.as_deref()))]
    WrongMode { subject: Option<String>, mode: String, hint: &'static str },
    #[error("Cannot import since found existing subjects. Set force=true to import anyway.")]
    NotEmpty,
    #[error("Id {id} belongs to another schema.")]
    IdTaken { id: i32 },
    #[error("Version {version} belongs to another schema.")]
    VersionTaken { version: i32 },
    #[error("The highest possible {what} is in use.")]
    Exhausted { what: &'static str },
}

fn scope_name(subject: Option<&str>) -> String {
    subject.map_or_else(|| "The registry".to_owned(), |subject| format!("Subject '{subject}'"))
}
