//! Converts keys and values between their stored bytes and what the user reads or writes.
//!
//! Every key and value that is not null passes through [`Transcoder::decode`] in `consume`, and
//! through [`Transcoder::encode`] in `produce`.

use crate::command::Connect;
use crate::schema::{RegistryFlags, Rest, SchemaChoice, SchemaDecoder, SchemaEncoder};
use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::{Args, ValueEnum};
use registry_log::{Framed, SchemaId};

const SCHEMAS: &str = "Schemas";

#[derive(Debug, Args)]
pub struct EncodingFlags {
    /// How keys are represented; `schema` is JSON, converted with the schema registry
    #[arg(long, value_enum, default_value = "raw", value_name = "ENCODING")]
    key_encoding: Encoding,
    /// How values are represented; `schema` is JSON, converted with the schema registry
    #[arg(long, value_enum, default_value = "raw", value_name = "ENCODING")]
    value_encoding: Encoding,
    #[command(flatten)]
    registry: RegistryFlags,
}

/// The schemas that `produce` encodes with.
#[derive(Debug, Args)]
pub struct SchemaFlags {
    /// Encode keys with the latest schema of this subject (default: TOPIC-key)
    #[arg(long, value_name = "SUBJECT", help_heading = SCHEMAS)]
    key_subject: Option<String>,
    /// Encode keys with the schema that has this id
    #[arg(long, value_name = "ID", conflicts_with = "key_subject", help_heading = SCHEMAS)]
    key_schema_id: Option<i32>,
    /// The Protobuf message of keys (default: the first)
    #[arg(long, value_name = "NAME", help_heading = SCHEMAS)]
    key_message: Option<String>,
    /// Encode values with the latest schema of this subject (default: TOPIC-value)
    #[arg(long, value_name = "SUBJECT", help_heading = SCHEMAS)]
    value_subject: Option<String>,
    /// Encode values with the schema that has this id
    #[arg(long, value_name = "ID", conflicts_with = "value_subject", help_heading = SCHEMAS)]
    value_schema_id: Option<i32>,
    /// The Protobuf message of values (default: the first)
    #[arg(long, value_name = "NAME", help_heading = SCHEMAS)]
    value_message: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Encoding {
    Raw,
    Hex,
    Base64,
    // JSON, converted with a schema of the registry.
    Schema,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Key,
    Value,
}

impl Field {
    fn name(self) -> &'static str {
        if self == Field::Key { "key" } else { "value" }
    }
}

/// The headers of a record.
type Headers = Vec<(String, Option<Vec<u8>>)>;

pub struct Transcoder {
    key: Encoding,
    value: Encoding,
    decoder: Option<SchemaDecoder>,
    /// For keys and for values.
    encoders: [Option<SchemaEncoder>; 2],
}

impl Transcoder {
    fn without_schemas(key: Encoding, value: Encoding) -> Self {
        Self { key, value, decoder: None, encoders: [None, None] }
    }

    pub fn for_reading(flags: &EncodingFlags, connect: &Connect) -> Result<Self> {
        let mut transcoder = Self::without_schemas(flags.key_encoding, flags.value_encoding);
        if [transcoder.key, transcoder.value].contains(&Encoding::Schema) {
            transcoder.decoder = Some(SchemaDecoder::new(Rest::new(&flags.registry, connect)?));
        }
        Ok(transcoder)
    }

    /// A schema flag implies the encoding `schema`.
    pub fn for_writing(
        flags: &EncodingFlags,
        schemas: &SchemaFlags,
        topic: &str,
        connect: &Connect,
    ) -> Result<Self> {
        let mut transcoder = Self::without_schemas(flags.key_encoding, flags.value_encoding);
        let Self { key, value, encoders, .. } = &mut transcoder;
        let fields = [
            ("key", key, &schemas.key_subject, schemas.key_schema_id, &schemas.key_message),
            (
                "value",
                value,
                &schemas.value_subject,
                schemas.value_schema_id,
                &schemas.value_message,
            ),
        ];
        for ((name, encoding, subject, id, message), encoder) in fields.into_iter().zip(encoders) {
            if subject.is_some()
                || id.is_some()
                || message.is_some()
                || *encoding == Encoding::Schema
            {
                let is_free = matches!(encoding, Encoding::Raw | Encoding::Schema);
                ensure!(is_free, "a {name} that is encoded with a schema is written as JSON");
                let subject = subject.clone().unwrap_or_else(|| format!("{topic}-{name}"));
                let choice = SchemaChoice { subject, id, message: message.as_deref() };
                let rest = Rest::new(&flags.registry, connect)?;
                (*encoding, *encoder) =
                    (Encoding::Schema, Some(SchemaEncoder::new(&rest, &choice)?));
            }
        }
        Ok(transcoder)
    }

    /// The name of a field's encoding, if it is hex or base64.
    pub fn name(&self, field: Field) -> Option<&'static str> {
        match self.encoding(field) {
            Encoding::Hex => Some("hex"),
            Encoding::Base64 => Some("base64"),
            _ => None,
        }
    }

    /// From stored bytes to printed bytes.
    pub fn decode(
        &mut self,
        field: Field,
        topic: &str,
        headers: &Headers,
        stored: Vec<u8>,
    ) -> Result<Vec<u8>> {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        let digits = |byte: &u8| [byte >> 4, byte & 15].map(|half| DIGITS[usize::from(half)]);
        Ok(match self.encoding(field) {
            Encoding::Raw => stored,
            Encoding::Hex => stored.iter().flat_map(digits).collect(),
            Encoding::Base64 => BASE64_STANDARD.encode(stored).into_bytes(),
            Encoding::Schema => {
                let headers =
                    headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
                let header = Framed::header(field == Field::Key, headers);
                let decoder = self.decoder.as_mut().context("no decoder")?;
                decoder.decode(format!("{topic}-{}", field.name()), header, stored)?
            }
        })
    }

    /// From input bytes to stored bytes. An encoding that the record names overrides the flags.
    pub fn encode(
        &self,
        field: Field,
        named: Option<Encoding>,
        headers: &mut Headers,
        input: Vec<u8>,
    ) -> Result<Vec<u8>> {
        let name = field.name();
        match named.unwrap_or(self.encoding(field)) {
            Encoding::Raw => Ok(input),
            Encoding::Hex => from_hex(&input)
                .with_context(|| format!("has a {name} that is not pairs of hexadecimal digits")),
            Encoding::Base64 => BASE64_STANDARD
                .decode(input)
                .with_context(|| format!("has a {name} that is not base64")),
            Encoding::Schema => {
                // Consumers would prefer such a header to the id that precedes the data.
                headers.retain(|(name, _)| name != SchemaId::header_name(field == Field::Key));
                let encoder = self.encoders[field as usize].as_ref().context("has no schema")?;
                encoder
                    .encode(&input)
                    .with_context(|| format!("has a {name} that cannot be encoded"))
            }
        }
    }

    fn encoding(&self, field: Field) -> Encoding {
        match field {
            Field::Key => self.key,
            Field::Value => self.value,
        }
    }
}

pub fn from_hex(text: &[u8]) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_chunks::<2>() else { return None };
    let digit = |digit: u8| char::from(digit).to_digit(16);
    pairs.iter().map(|[high, low]| Some((digit(*high)? * 16 + digit(*low)?) as u8)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_reverses_decoding_and_rejects_other_text() {
        let mut transcoder = Transcoder::without_schemas(Encoding::Hex, Encoding::Base64);
        for (field, text) in [(Field::Key, "00ff0a"), (Field::Value, "AP8K")] {
            assert_eq!(
                transcoder.decode(field, "t", &vec![], vec![0, 255, 10]).unwrap(),
                text.as_bytes()
            );
            assert_eq!(
                transcoder.encode(field, None, &mut vec![], text.into()).unwrap(),
                [0, 255, 10]
            );
            assert!(transcoder.encode(field, None, &mut vec![], text[1..].into()).is_err());
        }
    }
}
