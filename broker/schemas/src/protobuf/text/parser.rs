//! Parses the declarations of a `.proto` file.

use super::constants;
use super::fields::{Place, field, link_spelled_maps};
use super::tokens::{Token, Tokens};
use crate::error::SchemaError;
use crate::protobuf::ast::{
    EDITIONS, Enum, EnumValue, Field, File, ImportKind, Message, Method, Oneof, Range, Reserved,
    Service, Syntax, Visibility,
};
use crate::protobuf::guard::check_file;

pub(in crate::protobuf) fn parse(text: &str) -> Result<File, SchemaError> {
    let tokens = &mut Tokens::new(text)?;
    let mut file = File { syntax: syntax(tokens)?, ..File::default() };
    while *tokens.peek() != Token::End {
        if tokens.accept("package")? {
            if !file.package.is_empty() || tokens.is_at(".") {
                return Err(tokens.error("a file has one package, without a leading dot"));
            }
            file.package = tokens.dotted_name()?;
            tokens.expect(";")?;
        } else if tokens.accept("import")? {
            file.imports.push(import(tokens, file.syntax)?);
        } else if tokens.accept("service")? {
            file.services.push(service(tokens)?);
        } else if !tokens.accept(";")? && !declaration(tokens, file.syntax, &mut file.root)? {
            return Err(tokens.expected("a declaration such as 'message'"));
        }
    }
    check_file(&file).map(|()| file)
}

fn syntax(tokens: &mut Tokens<'_>) -> Result<Syntax, SchemaError> {
    let is_edition = tokens.accept("edition")?;
    if !is_edition && !tokens.accept("syntax")? {
        return Ok(Syntax::Proto2);
    }
    tokens.expect("=")?;
    let name = tokens.string()?;
    let syntax = match (&*name, EDITIONS.iter().find(|(known, _)| *known == name)) {
        ("proto2", _) if !is_edition => Syntax::Proto2,
        ("proto3", _) if !is_edition => Syntax::Proto3,
        (_, Some((name, number))) if is_edition => Syntax::Edition(name, *number),
        _ => return Err(tokens.error(format_args!("unknown syntax or edition '{name}'"))),
    };
    tokens.expect(";").map(|()| syntax)
}

fn import(tokens: &mut Tokens<'_>, syntax: Syntax) -> Result<(ImportKind, String), SchemaError> {
    let kind = match tokens.peek() {
        Token::Word("public") => ImportKind::Public,
        Token::Word("weak") => ImportKind::Weak,
        Token::Word("option") if syntax.is_edition() => ImportKind::Options,
        _ => ImportKind::Plain,
    };
    if kind != ImportKind::Plain {
        tokens.advance()?;
    }
    let name = tokens.string()?;
    tokens.expect(";").map(|()| (kind, name))
}

/// Parses the statements in braces.
fn block(
    tokens: &mut Tokens<'_>,
    mut statement: impl FnMut(&mut Tokens<'_>) -> Result<(), SchemaError>,
) -> Result<(), SchemaError> {
    tokens.expect("{")?;
    while !tokens.accept("}")? {
        if *tokens.peek() == Token::End {
            return Err(tokens.expected("'}'"));
        }
        if !tokens.accept(";")? {
            statement(tokens)?;
        }
    }
    Ok(())
}

/// Parses a statement that both files and messages can have. Returns false if there is none.
fn declaration(
    tokens: &mut Tokens<'_>,
    syntax: Syntax,
    scope: &mut Message,
) -> Result<bool, SchemaError> {
    let is_before_type = || tokens.is_before("message") || tokens.is_before("enum");
    let has_visibility = matches!(syntax, Syntax::Edition(name, _) if name >= "2024");
    let visibility = match tokens.peek() {
        Token::Word("export") if has_visibility && is_before_type() => Visibility::Export,
        Token::Word("local") if has_visibility && is_before_type() => Visibility::Local,
        _ => Visibility::Unset,
    };
    if visibility != Visibility::Unset {
        tokens.advance()?;
    }
    if tokens.accept("message")? {
        let name = tokens.identifier()?;
        scope.messages.push(Message { visibility, ..message(tokens, syntax, name)? });
    } else if tokens.accept("enum")? {
        scope.enums.push(Enum { visibility, ..enumeration(tokens, syntax)? });
    } else if tokens.accept("option")? {
        scope.options.push(constants::statement(tokens)?);
    } else if tokens.accept("extend")? {
        let extendee = tokens.dotted_name()?;
        block(tokens, |tokens| {
            let field = field(tokens, syntax, Place::Extend, &mut scope.messages)?;
            scope.extensions.push(Field { extendee: extendee.clone(), ..field });
            Ok(())
        })?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Parses the body of a message or group.
pub(super) fn message(
    tokens: &mut Tokens<'_>,
    syntax: Syntax,
    name: String,
) -> Result<Message, SchemaError> {
    let mut message = Message { name, ..Message::default() };
    block(tokens, |tokens| {
        if tokens.accept("oneof")? {
            oneof(tokens, syntax, &mut message)?;
        } else if tokens.accept("reserved")? {
            reserved(tokens, syntax, (1, i32::MAX - 1), &mut message.reserved)?;
        } else if tokens.accept("extensions")? {
            let (ranges, start) = (ranges(tokens, (1, i32::MAX - 1))?, tokens.offset());
            let options = constants::list(tokens)?;
            tokens.repeat(start, ranges.len() - 1)?;
            message.extension_ranges.extend(ranges.into_iter().map(|it| (it, options.clone())));
            tokens.expect(";")?;
        } else if !declaration(tokens, syntax, &mut message)? {
            message.fields.push(field(tokens, syntax, Place::Message, &mut message.messages)?);
        }
        Ok(())
    })?;
    // The option that decides what `max` means may follow the range.
    let max = message.number_max();
    let extension_ranges = message.extension_ranges.iter_mut().map(|(range, _)| range);
    for (_, last) in message.reserved.ranges.iter_mut().chain(extension_ranges) {
        *last = if *last == i32::MAX { max } else { *last };
    }
    link_spelled_maps(&mut message, syntax);
    Ok(message)
}

fn oneof(tokens: &mut Tokens<'_>, syntax: Syntax, of: &mut Message) -> Result<(), SchemaError> {
    let (name, mut options, fields_before) = (tokens.identifier()?, Vec::new(), of.fields.len());
    block(tokens, |tokens| {
        if tokens.accept("option")? {
            options.push(constants::statement(tokens)?);
        } else {
            let field = field(tokens, syntax, Place::Oneof, &mut of.messages)?;
            of.fields.push(Field { oneof: Some(of.oneofs.len()), ..field });
        }
        Ok(())
    })?;
    if of.fields.len() == fields_before {
        return Err(tokens.error(format_args!("oneof {name} has no fields")));
    }
    of.oneofs.push(Oneof { name, options });
    Ok(())
}

/// `max` is returned as `i32::MAX`.
fn ranges(tokens: &mut Tokens<'_>, (min, max): Range) -> Result<Vec<Range>, SchemaError> {
    let mut ranges = Vec::new();
    while ranges.is_empty() || tokens.accept(",")? {
        let first = tokens.integer(min, max)?;
        ranges.push(match tokens.accept("to")? {
            true if tokens.accept("max")? => (first, i32::MAX),
            true => (first, tokens.integer(min, max)?),
            false => (first, first),
        });
    }
    Ok(ranges)
}

fn reserved(
    tokens: &mut Tokens<'_>,
    syntax: Syntax,
    bounds: Range,
    reserved: &mut Reserved,
) -> Result<(), SchemaError> {
    if let Token::Integer(_) | Token::Word("-") = tokens.peek() {
        reserved.ranges.extend(ranges(tokens, bounds)?);
        return tokens.expect(";");
    }
    loop {
        let name = if syntax.is_edition() { tokens.identifier()? } else { tokens.string()? };
        reserved.names.push(name);
        if !tokens.accept(",")? {
            return tokens.expect(";");
        }
    }
}

fn enumeration(tokens: &mut Tokens<'_>, syntax: Syntax) -> Result<Enum, SchemaError> {
    let mut it = Enum { name: tokens.identifier()?, ..Enum::default() };
    block(tokens, |tokens| {
        if tokens.accept("option")? {
            it.options.push(constants::statement(tokens)?);
        } else if tokens.accept("reserved")? {
            reserved(tokens, syntax, (i32::MIN, i32::MAX), &mut it.reserved)?;
        } else {
            let name = tokens.identifier()?;
            tokens.expect("=")?;
            let number = tokens.integer(i32::MIN, i32::MAX)?;
            it.values.push(EnumValue { name, number, options: constants::list(tokens)? });
            tokens.expect(";")?;
        }
        Ok(())
    })?;
    Ok(it)
}

fn service(tokens: &mut Tokens<'_>) -> Result<Service, SchemaError> {
    let mut service = Service { name: tokens.identifier()?, ..Service::default() };
    block(tokens, |tokens| {
        match tokens.accept("option")? {
            true => service.options.push(constants::statement(tokens)?),
            false => service.methods.push(method(tokens)?),
        }
        Ok(())
    })?;
    Ok(service)
}

fn method(tokens: &mut Tokens<'_>) -> Result<Method, SchemaError> {
    tokens.expect("rpc")?;
    let (name, request) = (tokens.identifier()?, method_type(tokens)?);
    tokens.expect("returns")?;
    let (types, mut options) = ([request, method_type(tokens)?], Vec::new());
    if !tokens.accept(";")? {
        block(tokens, |tokens| {
            tokens.expect("option")?;
            constants::statement(tokens).map(|setting| options.push(setting))
        })?;
    }
    Ok(Method { name, types, options })
}

fn method_type(tokens: &mut Tokens<'_>) -> Result<(String, bool), SchemaError> {
    tokens.expect("(")?;
    let (is_stream, name) = (tokens.accept("stream")?, tokens.dotted_name()?);
    tokens.expect(")").map(|()| (name, is_stream))
}
