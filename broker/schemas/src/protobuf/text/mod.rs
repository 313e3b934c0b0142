//! The `.proto` language. Source: the language specifications at protobuf.dev, and what `protoc`
//! accepts.

mod constants;
mod fields;
mod layout;
mod parser;
mod print;
mod strings;
mod tokens;

pub(super) use constants::{bracketed_name, scalar};
pub(super) use parser::parse;
pub(super) use print::{Style, print};
pub(super) use strings::{c_escape, string_literal};
pub(super) use tokens::{Token, Tokens};
