//! Descriptors as `protox`, an independent compiler, builds and reads them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor};
use protox::file::{File, FileResolver, GoogleFileResolver};
use schemas::Schema;

const META: &str =
    "syntax = 'proto3'; package confluent; import 'google/protobuf/descriptor.proto';
    message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
    extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
    extend google.protobuf.MessageOptions { Meta message_meta = 1088; }";

struct Source(String);

impl FileResolver for Source {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match name {
            "default" => File::from_source(name, &self.0),
            "confluent/meta.proto" => File::from_source(name, META),
            _ => GoogleFileResolver::new().open_file(name),
        }
    }
}

pub fn compile(text: &str) -> FileDescriptor {
    let mut compiler = protox::Compiler::with_file_resolver(Source(text.to_owned()));
    let compiled = compiler.open_file("default").unwrap_or_else(|it| panic!("{text}: {it:?}"));
    compiled.descriptor_pool().get_file_by_name("default").unwrap()
}

/// What confluent-kafka's serializers register for this file.
pub fn descriptor(text: &str) -> String {
    STANDARD.encode(compile(text).encode_to_vec())
}

/// The file that a client builds from `format=serialized`.
pub fn served(schema: &Schema) -> FileDescriptor {
    let imports = compile("import 'confluent/meta.proto';");
    let mut pool = DescriptorPool::new();
    for file in imports.parent_pool().files().filter(|it| *it != imports) {
        pool.decode_file_descriptor_proto(&file.encode_to_vec()[..]).unwrap();
    }
    let bytes = STANDARD.decode(schema.serialized().unwrap()).unwrap();
    pool.decode_file_descriptor_proto(&bytes[..]).unwrap();
    pool.get_file_by_name("default").unwrap()
}

/// The name and the path of each message that a record can have as its type.
pub fn paths(file: &FileDescriptor) -> Vec<(String, Vec<i32>)> {
    let is_type = |it: &MessageDescriptor| it.parent_file() == *file && !it.is_map_entry();
    let path = |it: MessageDescriptor| (it.full_name().to_owned(), it.path().to_vec());
    let mut paths: Vec<_> = file.parent_pool().all_messages().filter(is_type).map(path).collect();
    paths.sort();
    paths
}

/// The names of the `message` blocks of a printed file, which are what Java counts.
pub fn blocks(text: &str) -> Vec<&str> {
    let heads = text.lines().filter_map(|line| line.trim_start().strip_prefix("message "));
    heads.filter_map(|head| head.split(' ').next()).collect()
}
