//! Prints a file as `.proto` text, without comments.
//!
//! Messages keep their order even when normalized, because records name a message by its index.

use std::collections::BTreeMap;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto, UninterpretedOption,
};

use super::compile::Protobuf;
use super::options::{is_map_entry, option_text, string_literal};

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// The options of an element; each kind of element has its own type for them.
macro_rules! options {
    ($element:expr) => {
        $element.options.as_ref().map_or(&[][..], |it| &it.uninterpreted_option[..])
    };
}

/// With `qualify`, type names are fully qualified and options sorted. With `sort`, so are imports,
/// fields, enum values and reserved numbers.
pub(crate) fn print(schema: &Protobuf, qualify: bool, sort: bool) -> String {
    match qualify {
        true => print_file(&schema.qualified(), true, sort),
        false => print_file(&schema.written, false, sort),
    }
}

pub(super) fn print_file(file: &FileDescriptorProto, sorts_options: bool, sorts: bool) -> String {
    let is_proto3 = file.syntax() == "proto3";
    let mut printer = Printer { out: String::new(), depth: 0, is_proto3, sorts_options, sorts };
    let syntax = if file.syntax().is_empty() { "proto2" } else { file.syntax() };
    printer.line(&format!("syntax = {};", string_literal(syntax.as_bytes())));
    if !file.package().is_empty() {
        printer.line(&format!("package {};", file.package()));
    }
    let mut kinds: BTreeMap<i32, &str> = BTreeMap::new();
    kinds.extend(file.public_dependency.iter().map(|index| (*index, "public ")));
    kinds.extend(file.weak_dependency.iter().map(|index| (*index, "weak ")));
    let imports = (0..).zip(&file.dependency).map(|(index, name)| {
        format!("import {}{};", kinds.get(&index).unwrap_or(&""), string_literal(name.as_bytes()))
    });
    printer.paragraph(imports.collect(), sorts);
    printer.option_lines(options!(file));
    printer.scope(&file.message_type, &file.enum_type, &file.extension, &[]);
    file.service.iter().for_each(|service| printer.service(service));
    printer.out.trim_end().to_owned() + "\n"
}

/// The message types of a scope that are printed as part of a map or group field, by name.
type Inline<'a> = BTreeMap<&'a str, &'a DescriptorProto>;

struct Printer {
    out: String,
    depth: usize,
    is_proto3: bool,
    sorts_options: bool,
    sorts: bool,
}

impl Printer {
    fn scope(
        &mut self,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
        extensions: &[FieldDescriptorProto],
        fields: &[FieldDescriptorProto],
    ) {
        let mut inline = inline_types(messages, fields.iter().chain(extensions));
        self.blank();
        for message in messages.iter().filter(|it| !inline.contains_key(it.name())) {
            self.block(&format!("message {}", message.name()), |printer| printer.body(message));
        }
        enums.iter().for_each(|it| self.enumeration(it));
        for fields in extensions.chunk_by(|a, b| a.extendee == b.extendee) {
            self.blank();
            self.block(&format!("extend {}", fields[0].extendee()), |printer| {
                fields.iter().for_each(|field| printer.field(field, &mut inline));
            });
        }
    }

    fn body(&mut self, message: &DescriptorProto) {
        let range = |start, end: i32| range_text(start, end.saturating_sub(1), FIELD_NUMBER_MAX);
        let reserved = message.reserved_range.iter().map(|it| range(it.start(), it.end()));
        self.reserved(reserved, &message.reserved_name);
        self.option_lines(options!(message));
        self.blank();
        let mut inline = inline_types(&message.nested_type, message.field.iter());
        let mut by_oneof: BTreeMap<Option<i32>, Vec<&FieldDescriptorProto>> = BTreeMap::new();
        let mut fields: Vec<_> = message.field.iter().collect();
        if self.sorts {
            fields.sort_by_key(|field| field.number());
        }
        for field in fields {
            let oneof = field.oneof_index.filter(|_| !field.proto3_optional());
            by_oneof.entry(oneof).or_default().push(field);
        }
        for (index, fields) in by_oneof {
            let Some(oneof) = index.and_then(|index| message.oneof_decl.get(index as usize)) else {
                fields.iter().for_each(|field| self.field(field, &mut inline));
                continue;
            };
            self.blank();
            self.block(&format!("oneof {}", oneof.name()), |printer| {
                printer.option_lines(options!(oneof));
                fields.iter().for_each(|field| printer.field(field, &mut inline));
            });
        }
        for it in &message.extension_range {
            let options = self.brackets(Vec::new(), options!(it));
            self.line(&format!("extensions {}{options};", range(it.start(), it.end())));
        }
        self.scope(&message.nested_type, &message.enum_type, &message.extension, &message.field);
    }

    fn field(&mut self, field: &FieldDescriptorProto, inline: &mut Inline<'_>) {
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() => "optional ",
            Label::Optional if self.is_proto3 || field.oneof_index.is_some() => "",
            Label::Optional => "optional ",
        };
        let options = self.brackets(pseudo_options(field), options!(field));
        let rest = format!("= {}{options}", field.number());
        // Removed, so that a descriptor cannot have one type printed many times.
        let inline = has_inline_type(field).then(|| inline.remove(simple_type_name(field)));
        match inline.flatten() {
            Some(group) if field.r#type() == Type::Group => {
                let head = format!("{label}group {} {rest}", group.name());
                self.block(&head, |printer| printer.body(group));
            }
            Some(entry) => {
                let types: Vec<String> = entry.field.iter().map(type_text).collect();
                self.line(&format!("map<{}> {} {rest};", types.join(", "), field.name()));
            }
            None => self.line(&format!("{label}{} {} {rest};", type_text(field), field.name())),
        }
    }

    fn enumeration(&mut self, it: &EnumDescriptorProto) {
        let mut values: Vec<_> = it.value.iter().collect();
        // The first value is the default.
        if let Some(rest) = values.get_mut(1..).filter(|_| self.sorts) {
            rest.sort_by_key(|value| value.number());
        }
        self.block(&format!("enum {}", it.name()), |printer| {
            let ranges =
                it.reserved_range.iter().map(|it| range_text(it.start(), it.end(), i32::MAX));
            printer.reserved(ranges, &it.reserved_name);
            printer.option_lines(options!(it));
            for value in values {
                let options = printer.brackets(Vec::new(), options!(value));
                printer.line(&format!("{} = {}{options};", value.name(), value.number()));
            }
        });
    }

    fn service(&mut self, service: &ServiceDescriptorProto) {
        let stream = |is_stream| if is_stream { "stream " } else { "" };
        self.blank();
        self.block(&format!("service {}", service.name()), |printer| {
            printer.option_lines(options!(service));
            for it in &service.method {
                let input = format!("{}{}", stream(it.client_streaming()), it.input_type());
                let output = format!("{}{}", stream(it.server_streaming()), it.output_type());
                let head = format!("rpc {} ({input}) returns ({output})", it.name());
                match options!(it) {
                    [] => printer.line(&(head + ";")),
                    options => printer.block(&head, |printer| printer.option_lines(options)),
                }
            }
        });
    }

    fn reserved(&mut self, ranges: impl Iterator<Item = String>, names: &[String]) {
        let all = ranges.chain(names.iter().map(|name| string_literal(name.as_bytes())));
        self.paragraph(all.map(|it| format!("reserved {it};")).collect(), self.sorts);
    }

    /// The sort is stable, so the values of a repeated option keep their order.
    fn option_texts(&self, options: &[UninterpretedOption]) -> Vec<String> {
        let mut texts: Vec<String> = options.iter().map(option_text).collect();
        if self.sorts_options {
            texts.sort_by(|a, b| a.split(' ').next().cmp(&b.split(' ').next()));
        }
        texts
    }

    fn option_lines(&mut self, options: &[UninterpretedOption]) {
        let lines = self.option_texts(options).into_iter().map(|it| format!("option {it};"));
        self.paragraph(lines.collect(), false);
    }

    fn brackets(&self, mut texts: Vec<String>, options: &[UninterpretedOption]) -> String {
        texts.extend(self.option_texts(options));
        if texts.is_empty() { String::new() } else { format!(" [{}]", texts.join(", ")) }
    }

    fn paragraph(&mut self, mut lines: Vec<String>, sorts: bool) {
        if sorts {
            lines.sort_unstable();
        }
        if !lines.is_empty() {
            self.blank();
        }
        lines.iter().for_each(|line| self.line(line));
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Printer)) {
        self.line(&format!("{head} {{"));
        self.depth += 1;
        body(self);
        self.depth -= 1;
        if self.out.ends_with("\n\n") {
            self.out.pop();
        }
        match self.out.ends_with("{\n") {
            true => self.out.insert(self.out.len() - 1, '}'),
            false => self.line("}"),
        }
    }

    fn blank(&mut self) {
        if !self.out.ends_with("{\n") && !self.out.ends_with("\n\n") {
            self.out.push('\n');
        }
    }

    fn line(&mut self, text: &str) {
        self.out.extend(std::iter::repeat_n("  ", self.depth).chain([text, "\n"]));
    }
}

fn inline_types<'a, 'f>(
    messages: &'a [DescriptorProto],
    fields: impl Iterator<Item = &'f FieldDescriptorProto>,
) -> Inline<'a> {
    let all: Inline<'a> = messages.iter().map(|message| (message.name(), message)).collect();
    let inline = fields.filter(|field| has_inline_type(field)).filter_map(|field| {
        let message = *all.get(simple_type_name(field))?;
        (field.r#type() == Type::Group || is_map_entry(message)).then(|| (message.name(), message))
    });
    inline.collect()
}

/// Whether the field is a group, or has the form of a map.
fn has_inline_type(field: &FieldDescriptorProto) -> bool {
    let is_entry = || {
        let entry = simple_type_name(field).strip_suffix("Entry");
        entry.is_some_and(|entry| entry.eq_ignore_ascii_case(&json_name(field.name())))
    };
    field.r#type() == Type::Group || (field.label() == Label::Repeated && is_entry())
}

fn simple_type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().rsplit('.').next().unwrap_or_default()
}

fn type_text(field: &FieldDescriptorProto) -> String {
    match field.type_name() {
        "" => field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase(),
        name => name.to_owned(),
    }
}

/// `default` and `json_name` look like options but are stored in the field itself.
fn pseudo_options(field: &FieldDescriptorProto) -> Vec<String> {
    let default = field.default_value.as_ref().map(|value| match field.r#type() {
        Type::String => format!("default = {}", string_literal(value.as_bytes())),
        Type::Bytes => format!("default = \"{value}\""),
        _ => format!("default = {value}"),
    });
    let name = field.json_name.as_ref().filter(|name| **name != json_name(field.name()));
    let name = name.map(|name| format!("json_name = {}", string_literal(name.as_bytes())));
    default.into_iter().chain(name).collect()
}

fn json_name(name: &str) -> String {
    let follows_underscore = std::iter::once(false).chain(name.chars().map(|c| c == '_'));
    let letters = name.chars().zip(follows_underscore).filter(|(c, _)| *c != '_');
    letters.map(|(c, is_upper)| if is_upper { c.to_ascii_uppercase() } else { c }).collect()
}

fn range_text(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
