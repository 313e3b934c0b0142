//! The limits on schemas and records. `docs/reference/limits.md` lists them.

/// The text of one schema.
pub const SCHEMA_BYTES_MAX: usize = 1_000_000;
/// The direct and indirect references of a schema.
pub const DEPENDENCIES_MAX: usize = 200;
/// The total text of those references.
pub const DEPENDENCY_BYTES_MAX: usize = 4_000_000;
/// The nesting of JSON arrays and objects, in a schema or a record.
pub const JSON_DEPTH_MAX: usize = 100;
/// The nesting of Protobuf declarations and option values.
pub const PROTOBUF_DEPTH_MAX: usize = 32;
/// A fully qualified name, or the JSON pointer of a subschema. Libraries store one per element.
pub const NAME_BYTES_MAX: usize = 2_000;
/// The branches of an Avro union.
pub const UNION_BRANCHES_MAX: usize = 1_000;
/// The JSON objects and booleans in a JSON Schema and its references.
pub const SUBSCHEMAS_MAX: usize = 10_000;
/// The comparisons of one compatibility check, over all versions.
pub const COMPARISONS_MAX: usize = 5_000_000;
/// How often subschemas may apply to the values of one record: this, and more for each value.
pub const VALIDATION_STEPS_MIN: usize = 500_000;
pub const VALIDATION_STEPS_PER_VALUE: usize = 1_000;
/// The JSON text of one decoded record, and the bytes of one encoded record.
pub const RECORD_BYTES_MAX: usize = 16 << 20;
/// The digits of an Avro decimal, and its scale. Conversion takes quadratic time.
pub const DECIMAL_DIGITS_MAX: usize = 1_000;
/// The stack that encoding a record may need. Everything else fits into 8 MiB.
pub const ENCODE_STACK_BYTES: usize = 64 << 20;
