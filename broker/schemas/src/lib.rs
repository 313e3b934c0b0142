//! Avro, Protobuf and JSON schemas.
