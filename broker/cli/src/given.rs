//! The value of an option that has an environment variable, with its origin.
//!
//! clap prefers a flag to the flag's own variable. The origin lets a flag such as `--profile` also
//! win over the variables of the other options that it stands for.

use clap::builder::{PathBufValueParser, StringValueParser, TypedValueParser, ValueParserFactory};
use clap::parser::ValueSource;
use clap::{Arg, Command, Error};
use std::ffi::OsStr;
use std::path::PathBuf;

#[derive(Clone, Debug)]
pub struct Given<T> {
    pub value: T,
    /// Otherwise the value is from the environment.
    pub is_flag: bool,
}

impl<T> Given<T> {
    /// The value, unless it is from the environment and `takes_variable` is false.
    pub fn get(&self, takes_variable: bool) -> Option<&T> {
        (self.is_flag || takes_variable).then_some(&self.value)
    }
}

/// Whether an option is on the command line.
pub fn is_flag<T>(option: &Option<Given<T>>) -> bool {
    option.as_ref().is_some_and(|given| given.is_flag)
}

/// Adds the origin to the result of another parser.
#[derive(Clone)]
pub struct WithOrigin<P>(P);

impl<P: TypedValueParser> TypedValueParser for WithOrigin<P> {
    type Value = Given<P::Value>;

    fn parse_ref(
        &self,
        cmd: &Command,
        arg: Option<&Arg>,
        text: &OsStr,
    ) -> Result<Self::Value, Error> {
        Ok(Given { value: self.0.parse_ref(cmd, arg, text)?, is_flag: true })
    }

    fn parse_ref_(
        &self,
        cmd: &Command,
        arg: Option<&Arg>,
        text: &OsStr,
        source: ValueSource,
    ) -> Result<Self::Value, Error> {
        let is_flag = source == ValueSource::CommandLine;
        Ok(Given { value: self.0.parse_ref(cmd, arg, text)?, is_flag })
    }
}

impl ValueParserFactory for Given<String> {
    type Parser = WithOrigin<StringValueParser>;

    fn value_parser() -> Self::Parser {
        WithOrigin(StringValueParser::new())
    }
}

impl ValueParserFactory for Given<PathBuf> {
    type Parser = WithOrigin<PathBufValueParser>;

    fn value_parser() -> Self::Parser {
        WithOrigin(PathBufValueParser::new())
    }
}
