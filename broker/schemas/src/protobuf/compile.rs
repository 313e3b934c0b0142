//! Parses a file and its imports, and resolves their types.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::ast::{Field, File, ImportKind, Message};
use super::lower::lower;
use super::options::Interpreter;
use super::text::{Style, parse, print};
use super::{built_in, descriptor};
use crate::error::SchemaError;
use crate::schema::Dependency;

/// The name that Confluent's clients expect for the file of a schema.
pub(super) const ROOT: &str = "default";

pub(crate) struct Protobuf {
    pub(super) written: File,
    pub(super) resolved: FileDescriptor,
    pub(super) origin: Origin,
}

/// The form that a schema was submitted in, which shows how its sender counts nested messages.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Origin {
    /// A source file, or a print that has `map<K, V>` fields as a source file does.
    File,
    /// The text that Java derives from a generated class. It spells out the entry types of maps.
    JavaClass,
    Descriptor,
}

pub(crate) fn compile(text: &str, dependencies: &[Dependency]) -> Result<Protobuf, SchemaError> {
    let Some(bytes) = descriptor::bytes_of(text) else { return compile_text(text, dependencies) };
    let outline = compile_text(&descriptor::to_text(&bytes, None)?, dependencies)?;
    let text = descriptor::to_text(&bytes, Some(outline.resolved.parent_pool()))?;
    Ok(Protobuf { origin: Origin::Descriptor, ..compile_text(&text, dependencies)? })
}

pub(crate) fn imports(text: &str) -> Result<Vec<String>, SchemaError> {
    Ok(parse(text)?.imports.into_iter().map(|(_, name)| name).collect())
}

pub(super) fn compile_text(
    text: &str,
    dependencies: &[Dependency],
) -> Result<Protobuf, SchemaError> {
    let written = parse(text)?;
    let mut linker = Linker { dependencies, ..Linker::default() };
    linker.add(ROOT, &written.imports, lower(&written)?)?;
    let resolved = linker.pool.get_file_by_name(ROOT).expect("the file was added");
    let origin = if written.root.spells_maps() { Origin::JavaClass } else { Origin::File };
    Ok(Protobuf { written, resolved, origin })
}

#[derive(Default)]
struct Linker<'a> {
    dependencies: &'a [Dependency],
    pool: DescriptorPool,
    /// The files whose imports are being added.
    importing: Vec<String>,
    /// For each file in the pool, the files that importing it makes visible. The resolver does not
    /// follow a chain of public imports.
    exports: BTreeMap<String, BTreeSet<String>>,
}

impl Linker<'_> {
    fn add(
        &mut self,
        name: &str,
        imports: &[(ImportKind, String)],
        mut file: FileDescriptorProto,
    ) -> Result<(), SchemaError> {
        self.importing.push(name.to_owned());
        let (mut visible, mut exports) = (BTreeSet::new(), BTreeSet::from([name.to_owned()]));
        for (kind, import) in imports.iter().collect::<BTreeSet<_>>() {
            if self.importing.contains(import) {
                return Err(SchemaError::invalid(format!("{import} imports itself")));
            }
            if !self.exports.contains_key(import) {
                self.open(import)?;
            }
            match (kind, self.exports.get(import)) {
                // A generated class does not have such a file, so a serializer cannot register it.
                (ImportKind::Options, _) => {}
                (_, None) => {
                    return Err(SchemaError::invalid(format!(
                        "import {import} is not a reference"
                    )));
                }
                (ImportKind::Plain | ImportKind::Weak, Some(files)) => {
                    visible.extend(files.clone())
                }
                (ImportKind::Public, Some(files)) => exports.extend(files.clone()),
            }
        }
        self.importing.pop();
        visible.extend(exports.iter().filter(|it| *it != name).cloned());
        (file.name, file.dependency) = (Some(name.to_owned()), visible.into_iter().collect());
        self.exports.insert(name.to_owned(), exports);
        self.pool.add_file_descriptor_proto(file).map_err(SchemaError::invalid)
    }

    /// Adds the file if there is one with this name.
    fn open(&mut self, name: &str) -> Result<(), SchemaError> {
        if let Some(file) = built_in::well_known(name) {
            let imports = file.dependency.iter().map(|it| (ImportKind::Plain, it.clone()));
            return self.add(name, &imports.collect::<Vec<_>>(), file);
        }
        let reference = self.dependencies.iter().rfind(|it| it.name == name);
        let Some(text) = reference.map(|it| it.text.clone()).or_else(|| built_in::common(name))
        else {
            return Ok(());
        };
        let file = match descriptor::bytes_of(&text) {
            Some(bytes) => descriptor::to_text(&bytes, None).and_then(|text| parse(&text)),
            None => parse(&text),
        };
        let file = file.map_err(|error| SchemaError::invalid(format!("{name}: {error}")))?;
        self.add(name, &file.imports, lower(&file)?)
    }
}

impl Protobuf {
    /// With `normalize`, type names are fully qualified, and declarations are sorted wherever their
    /// order has no meaning.
    pub(crate) fn text(&self, normalize: bool) -> String {
        match normalize {
            true => print(&self.qualified(), Style::Sorted),
            false => print(&self.written, Style::AsWritten),
        }
    }

    pub(crate) fn serialized(&self) -> String {
        let options = Interpreter { pool: self.resolved.parent_pool(), is_canonical: false };
        descriptor::to_base64(&self.qualified(), &options)
    }

    /// The file as written, with fully qualified type names.
    pub(super) fn qualified(&self) -> File {
        let (mut file, resolved) = (self.written.clone(), self.resolved.file_descriptor_proto());
        self.qualify_fields(&mut file.root.extensions, &resolved.extension);
        self.qualify_messages(&mut file.root.messages, &resolved.message_type);
        let methods = file.services.iter_mut().flat_map(|service| &mut service.methods);
        for (method, resolved) in methods.zip(resolved.service.iter().flat_map(|it| &it.method)) {
            resolved.input_type().clone_into(&mut method.types[0].0);
            resolved.output_type().clone_into(&mut method.types[1].0);
        }
        file
    }

    fn qualify_messages(&self, messages: &mut [Message], resolved: &[DescriptorProto]) {
        for (message, resolved) in messages.iter_mut().zip(resolved) {
            self.qualify_fields(&mut message.fields, &resolved.field);
            self.qualify_fields(&mut message.extensions, &resolved.extension);
            self.qualify_messages(&mut message.messages, &resolved.nested_type);
        }
    }

    fn qualify_fields(&self, fields: &mut [Field], resolved: &[FieldDescriptorProto]) {
        for (field, resolved) in fields.iter_mut().zip(resolved) {
            resolved.type_name().clone_into(&mut field.type_name);
            resolved.extendee().clone_into(&mut field.extendee);
            let as_enum = self.resolved.parent_pool().get_enum_by_name(&field.type_name);
            field.kind.get_or_insert(if as_enum.is_some() { Type::Enum } else { Type::Message });
        }
    }
}
