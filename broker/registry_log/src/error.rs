//! Why the registry's state does not allow a request.

/// A rejected request. Clients and their tests search the messages for the phrases of Confluent's
/// registry, so each message has its phrase.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    #[error("Subject '{subject}' not found.")]
    SubjectNotFound { subject: String },
    #[error("Version {version} not found.")]
    VersionNotFound { version: i32 },
    #[error("Subject '{subject}' was soft deleted. Set permanent=true to delete it permanently.")]
    SubjectSoftDeleted { subject: String },
    #[error("Subject '{subject}' was not deleted first before being permanently deleted.")]
    SubjectNotSoftDeleted { subject: String },
    #[error(
        "Subject '{subject}' Version {version} was soft deleted. Set permanent=true to delete it \
         permanently."
    )]
    VersionSoftDeleted { subject: String, version: i32 },
    #[error(
        "Subject '{subject}' Version {version} was not deleted first before being permanently \
         deleted."
    )]
    VersionNotSoftDeleted { subject: String, version: i32 },
    #[error(
        "One or more references exist to the schema: the schema with id {id} refers to version \
         {version} of '{subject}'."
    )]
    Referenced { subject: String, version: i32, id: i32 },
    #[error("Version is not one more than previous version: the next is {next}, not {version}.")]
    NotNextVersion { version: i32, next: i32 },
    #[error("{} {hint}; its mode is {mode}.", scope_name(subject.as_deref()))]
    WrongMode { subject: Option<String>, mode: String, hint: &'static str },
    #[error("Cannot import since found existing subjects. Set force=true to import anyway.")]
    NotEmpty,
    #[error("The specified context '{context}' is not empty. Delete its subjects permanently.")]
    ContextNotEmpty { context: String },
    #[error("Overwrite new schema with id {id} is not permitted: another schema has that id.")]
    IdTaken { id: i32 },
    #[error("Version {version} belongs to another schema.")]
    VersionTaken { version: i32 },
    #[error("The highest possible {what} is in use.")]
    Exhausted { what: &'static str },
    #[error(
        "The metadata and rules have {bytes} bytes; the limit is {max}. A version inherits those \
         that it does not state."
    )]
    AnnotationsTooLarge { bytes: usize, max: usize },
    #[error("The registry has reached its limit of {max} contexts. Delete unused ones.")]
    TooManyContexts { max: usize },
    #[error(
        "The registry has reached its limit of {bytes_max} bytes. Delete versions permanently, or \
         raise millrace.memory.bytes."
    )]
    Full { bytes_max: usize },
}

fn scope_name(subject: Option<&str>) -> String {
    subject.map_or_else(|| "The registry".to_owned(), |subject| format!("Subject '{subject}'"))
}
