//! Parses a file and its imports, and resolves their types.

use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, FileDescriptor};
use protox::file::File;

use super::{built_in, descriptor, guard, options};
use crate::error::SchemaError;
use crate::schema::Dependency;

/// The name that Confluent's clients expect for the file of a schema.
const ROOT: &str = "default";

pub(crate) struct Protobuf {
    /// As parsed, with all options.
    pub(super) written: FileDescriptorProto,
    pub(super) resolved: FileDescriptor,
}

pub(crate) fn compile(text: &str, dependencies: &[Dependency]) -> Result<Protobuf, SchemaError> {
    let Some(bytes) = descriptor::bytes_of(text) else { return compile_text(text, dependencies) };
    let outline = compile_text(&descriptor::to_text(&bytes, None)?, dependencies)?;
    compile_text(&descriptor::to_text(&bytes, Some(outline.resolved.parent_pool()))?, dependencies)
}

fn compile_text(text: &str, dependencies: &[Dependency]) -> Result<Protobuf, SchemaError> {
    let written = parse_text(ROOT, text)?;
    let mut linker = Linker { dependencies, pool: DescriptorPool::new(), importing: Vec::new() };
    linker.add(written.clone())?;
    let resolved = linker.pool.get_file_by_name(ROOT).expect("the file was added");
    Ok(Protobuf { written, resolved })
}

pub(super) fn parse_text(name: &str, text: &str) -> Result<FileDescriptorProto, SchemaError> {
    guard::check_text(text)?;
    // Only the debug format has the line and column.
    let file = File::from_source(name, text).map_err(|error| {
        let message = format!("{error:?}");
        SchemaError::invalid(message.replacen(&format!("{ROOT}:"), "line ", 1))
    })?;
    let mut file = file.file_descriptor_proto().clone();
    (file.name, file.source_code_info) = (Some(name.to_owned()), None);
    guard::check_file(&file)?;
    Ok(file)
}

struct Linker<'a> {
    dependencies: &'a [Dependency],
    pool: DescriptorPool,
    /// The files whose imports are being added.
    importing: Vec<String>,
}

impl Linker<'_> {
    fn add(&mut self, mut file: FileDescriptorProto) -> Result<(), SchemaError> {
        self.importing.push(file.name().to_owned());
        for name in &file.dependency {
            if self.importing.contains(name) {
                return Err(SchemaError::invalid(format!("{name} imports itself")));
            }
            if self.pool.get_file_by_name(name).is_none() {
                self.add(self.open(name)?)?;
            }
        }
        self.importing.pop();
        options::strip(&mut file);
        self.pool.add_file_descriptor_proto(file).map_err(SchemaError::invalid)
    }

    fn open(&self, name: &str) -> Result<FileDescriptorProto, SchemaError> {
        if let Some(file) = built_in::well_known(name) {
            return Ok(file);
        }
        let Some(found) = self.dependencies.iter().rfind(|it| it.name == name) else {
            let missing = || SchemaError::invalid(format!("import {name} is not a reference"));
            return built_in::common(name).ok_or_else(missing);
        };
        match descriptor::bytes_of(&found.text) {
            Some(bytes) => parse_text(name, &descriptor::to_text(&bytes, None)?),
            None => parse_text(name, &found.text),
        }
    }
}

impl Protobuf {
    pub(crate) fn serialized(&self) -> String {
        descriptor::to_base64(self.resolved.file_descriptor_proto())
    }

    /// The file as written, with fully qualified type names.
    pub(super) fn qualified(&self) -> FileDescriptorProto {
        let (mut file, resolved) = (self.written.clone(), self.resolved.file_descriptor_proto());
        qualify_fields(&mut file.extension, &resolved.extension);
        qualify_messages(&mut file.message_type, &resolved.message_type);
        let methods = file.service.iter_mut().flat_map(|service| &mut service.method);
        for (method, resolved) in methods.zip(resolved.service.iter().flat_map(|it| &it.method)) {
            method.input_type.clone_from(&resolved.input_type);
            method.output_type.clone_from(&resolved.output_type);
        }
        file
    }
}

fn qualify_messages(messages: &mut [DescriptorProto], resolved: &[DescriptorProto]) {
    for (message, resolved) in messages.iter_mut().zip(resolved) {
        qualify_fields(&mut message.field, &resolved.field);
        qualify_fields(&mut message.extension, &resolved.extension);
        qualify_messages(&mut message.nested_type, &resolved.nested_type);
    }
}

fn qualify_fields(fields: &mut [FieldDescriptorProto], resolved: &[FieldDescriptorProto]) {
    for (field, resolved) in fields.iter_mut().zip(resolved) {
        field.type_name.clone_from(&resolved.type_name);
        field.extendee.clone_from(&resolved.extendee);
    }
}
