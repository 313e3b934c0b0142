//! Prints a file as `.proto` text, without comments.
//!
//! Messages keep their order even when sorted, because records name a message by its index.

use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::layout::{Item, Layout};
use super::strings::{c_escape, string_literal};
use crate::protobuf::ast::{
    Constant, Enum, Field, File, Form, ImportKind, Message, Range, Reserved, Service, Setting,
    Syntax, Visibility,
};

#[derive(Clone, Copy, PartialEq)]
pub(in crate::protobuf) enum Style {
    AsWritten,
    /// Imports, options, fields, enum values and reserved numbers are sorted.
    Sorted,
}

pub(in crate::protobuf) fn print(file: &File, style: Style) -> String {
    let (syntax, sorts) = (file.syntax, style == Style::Sorted);
    let mut printer = Printer { out: String::new(), depth: 0, syntax, sorts };
    printer.line(&match syntax {
        Syntax::Proto2 => "syntax = \"proto2\";".to_owned(),
        Syntax::Proto3 => "syntax = \"proto3\";".to_owned(),
        Syntax::Edition(name, _) => format!("edition = \"{name}\";"),
    });
    if !file.package.is_empty() {
        printer.line(&format!("package {};", file.package));
    }
    // `protoc` wants the imports of options last.
    let (last, first): (Vec<_>, Vec<_>) =
        file.imports.iter().partition(|(kind, _)| *kind == ImportKind::Options);
    for imports in [first, last] {
        printer.paragraph(imports.into_iter().map(import_text).collect(), sorts);
    }
    printer.body(&file.root);
    file.services.iter().for_each(|service| printer.service(service));
    printer.out.trim_end().to_owned() + "\n"
}

struct Printer {
    out: String,
    depth: usize,
    syntax: Syntax,
    sorts: bool,
}

impl Printer {
    fn body(&mut self, message: &Message) {
        let (layout, number_max) = (Layout::of(message), message.number_max());
        self.reserved(&message.reserved, number_max);
        self.option_lines(&message.options);
        if message.form == Form::SpelledMap {
            self.line("option map_entry = true;");
        }
        self.blank();
        let mut follows_block = false;
        for item in layout.items(self.sorts) {
            let is_type = matches!(item, Item::Block(_) | Item::Enums);
            if is_type != follows_block {
                self.blank();
            }
            follows_block = is_type;
            match item {
                Item::Field(field) => self.field(field, &layout),
                Item::Oneof(fields) => {
                    let oneof = &message.oneofs[fields[0].oneof.unwrap_or_default()];
                    self.blank();
                    self.block(&format!("oneof {}", oneof.name), |printer| {
                        printer.option_lines(&oneof.options);
                        fields.iter().for_each(|field| printer.field(field, &layout));
                    });
                }
                Item::ExtensionRanges => {
                    for (range, options) in &message.extension_ranges {
                        let options = self.brackets(Vec::new(), options);
                        let range = range_text(*range, number_max);
                        self.line(&format!("extensions {range}{options};"));
                    }
                }
                Item::Block(it) => {
                    let head = format!("{}message {}", visibility_text(it.visibility), it.name);
                    self.block(&head, |printer| printer.body(it));
                }
                Item::Enums => message.enums.iter().for_each(|it| self.enumeration(it)),
                Item::Extend(fields) => {
                    self.blank();
                    self.block(&format!("extend {}", fields[0].extendee), |printer| {
                        fields.iter().for_each(|field| printer.field(field, &layout));
                    });
                }
            }
        }
    }

    fn field(&mut self, field: &Field, layout: &Layout<'_>) {
        let label = field.label.map(|it| keyword(it.as_str_name()) + " ").unwrap_or_default();
        let options = self.brackets(pseudo_options(field), &field.options);
        let rest = format!("= {}{options}", field.number);
        match layout.inline_type(field) {
            Some(group) if group.form == Form::Group => {
                let head = format!("{label}group {} {rest}", group.name);
                self.block(&head, |printer| printer.body(group));
            }
            Some(entry) => {
                let types: Vec<String> = entry.fields.iter().map(type_text).collect();
                self.line(&format!("map<{}> {} {rest};", types.join(", "), field.name));
            }
            None => self.line(&format!("{label}{} {} {rest};", type_text(field), field.name)),
        }
    }

    fn enumeration(&mut self, it: &Enum) {
        let mut values: Vec<_> = it.values.iter().collect();
        // The first value is the default.
        if let Some(rest) = values.get_mut(1..).filter(|_| self.sorts) {
            rest.sort_by_key(|value| value.number);
        }
        self.block(&format!("{}enum {}", visibility_text(it.visibility), it.name), |printer| {
            printer.reserved(&it.reserved, i32::MAX);
            printer.option_lines(&it.options);
            for value in values {
                let options = printer.brackets(Vec::new(), &value.options);
                printer.line(&format!("{} = {}{options};", value.name, value.number));
            }
        });
    }

    fn service(&mut self, service: &Service) {
        self.blank();
        self.block(&format!("service {}", service.name), |printer| {
            printer.option_lines(&service.options);
            for method in &service.methods {
                let [input, output] = method.types.each_ref().map(|(name, is_stream)| {
                    format!("{}{name}", if *is_stream { "stream " } else { "" })
                });
                let head = format!("rpc {} ({input}) returns ({output})", method.name);
                match &method.options[..] {
                    [] => printer.line(&(head + ";")),
                    options => printer.block(&head, |printer| printer.option_lines(options)),
                }
            }
        });
    }

    fn reserved(&mut self, reserved: &Reserved, number_max: i32) {
        let names = reserved.names.iter().map(|name| match self.syntax {
            Syntax::Proto2 | Syntax::Proto3 => string_literal(name.as_bytes()),
            Syntax::Edition(..) => name.clone(),
        });
        let all = reserved.ranges.iter().map(|it| range_text(*it, number_max)).chain(names);
        self.paragraph(all.map(|it| format!("reserved {it};")).collect(), self.sorts);
    }

    /// The sort is stable, so the values of a repeated option keep their order.
    fn option_texts(&self, options: &[Setting]) -> Vec<String> {
        let text = |it: &Setting| format!("{} = {}", it.path.join("."), constant_text(&it.value));
        let mut texts: Vec<String> = options.iter().map(text).collect();
        if self.sorts {
            texts.sort_by(|a, b| a.split(' ').next().cmp(&b.split(' ').next()));
        }
        texts
    }

    fn option_lines(&mut self, options: &[Setting]) {
        let lines = self.option_texts(options).into_iter().map(|it| format!("option {it};"));
        self.paragraph(lines.collect(), false);
    }

    fn brackets(&self, mut texts: Vec<String>, options: &[Setting]) -> String {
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

fn import_text((kind, name): &(ImportKind, String)) -> String {
    let kind = match kind {
        ImportKind::Plain => "",
        ImportKind::Public => "public ",
        ImportKind::Weak => "weak ",
        ImportKind::Options => "option ",
    };
    format!("import {kind}{};", string_literal(name.as_bytes()))
}

fn visibility_text(visibility: Visibility) -> &'static str {
    match visibility {
        Visibility::Unset => "",
        Visibility::Local => "local ",
        Visibility::Export => "export ",
    }
}

/// The keyword for a constant such as `TYPE_INT32` or `LABEL_REPEATED`.
fn keyword(constant: &str) -> String {
    constant.rsplit('_').next().unwrap_or_default().to_lowercase()
}

fn type_text(field: &Field) -> String {
    match field.kind.filter(|_| field.type_name.is_empty()) {
        Some(scalar) => keyword(scalar.as_str_name()),
        None => field.type_name.clone(),
    }
}

fn constant_text(value: &Constant) -> String {
    match value {
        Constant::Word(word) => word.clone(),
        Constant::Text(bytes) => string_literal(bytes),
        Constant::Aggregate(tokens) => format!("{{ {tokens} }}"),
    }
}

fn pseudo_options(field: &Field) -> Vec<String> {
    let default = field.default.as_ref().map(|value| match (field.kind, value) {
        (Some(Type::Bytes), Constant::Text(bytes)) => format!("default = \"{}\"", c_escape(bytes)),
        _ => format!("default = {}", constant_text(value)),
    });
    let name = field.json_name.as_ref().filter(|name| **name != field.default_json_name());
    let name = name.map(|name| format!("json_name = {}", string_literal(name.as_bytes())));
    default.into_iter().chain(name).collect()
}

fn range_text((first, last): Range, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last == max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
