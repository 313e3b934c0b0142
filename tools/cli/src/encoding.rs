//! Converts keys and values between their stored bytes and what the user reads or writes.
//!
//! Every key and value that is not null passes through [`Transcoder::decode`] in `consume`, and
//! through [`Transcoder::encode`] in `produce`.

use anyhow::{Context, Result};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::{Args, ValueEnum};

#[derive(Debug, Args)]
pub struct EncodingFlags {
    /// How keys are represented
    #[arg(long, value_enum, default_value = "raw", value_name = "ENCODING")]
    key_encoding: Encoding,
    /// How values are represented
    #[arg(long, value_enum, default_value = "raw", value_name = "ENCODING")]
    value_encoding: Encoding,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Encoding {
    Raw,
    Hex,
    Base64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Key,
    Value,
}

pub struct Transcoder {
    key: Encoding,
    value: Encoding,
}

impl Transcoder {
    pub fn new(flags: &EncodingFlags) -> Self {
        Self { key: flags.key_encoding, value: flags.value_encoding }
    }

    /// From stored bytes to printed bytes.
    pub fn decode(&self, field: Field, stored: Vec<u8>) -> Vec<u8> {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        let digits = |byte: &u8| [byte >> 4, byte & 15].map(|half| DIGITS[usize::from(half)]);
        match self.encoding(field) {
            Encoding::Raw => stored,
            Encoding::Hex => stored.iter().flat_map(digits).collect(),
            Encoding::Base64 => BASE64_STANDARD.encode(stored).into_bytes(),
        }
    }

    /// From input bytes to stored bytes.
    pub fn encode(&self, field: Field, input: Vec<u8>) -> Result<Vec<u8>> {
        let name = if field == Field::Key { "key" } else { "value" };
        match self.encoding(field) {
            Encoding::Raw => Ok(input),
            Encoding::Hex => from_hex(&input)
                .with_context(|| format!("has a {name} that is not pairs of hexadecimal digits")),
            Encoding::Base64 => BASE64_STANDARD
                .decode(input)
                .with_context(|| format!("has a {name} that is not base64")),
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
        let transcoder = Transcoder { key: Encoding::Hex, value: Encoding::Base64 };
        for (field, text) in [(Field::Key, "00ff0a"), (Field::Value, "AP8K")] {
            assert_eq!(transcoder.decode(field, vec![0, 255, 10]), text.as_bytes());
            assert_eq!(transcoder.encode(field, text.into()).unwrap(), [0, 255, 10]);
            assert!(transcoder.encode(field, text[1..].into()).is_err());
        }
    }
}
