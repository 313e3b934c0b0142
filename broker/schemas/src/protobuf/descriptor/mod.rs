//! Serialized `FileDescriptorProto`s, which confluent-kafka's serializers register and request.

mod read;
mod settings;
mod write;

pub(super) use read::{bytes_of, to_text};
pub(super) use write::to_base64;
