//! The templates of `consume --format`, with the tokens of kcat's `-f`.

use crate::encoding::from_hex;
use client::ReadRecord;
use std::io::{self, Write};

#[derive(Clone, Debug)]
pub struct Format(Vec<Part>);

#[derive(Clone, Copy, Debug)]
enum Part {
    Byte(u8),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    KeyLength,
    Value,
    ValueLength,
    ValueLengthBinary,
    Headers,
}

impl Format {
    pub fn parse(template: &str) -> Result<Format, String> {
        let (mut parts, mut rest) = (Vec::new(), template.as_bytes());
        loop {
            let (part, length) = match rest {
                [] => return Ok(Format(parts)),
                [b'%', token, ..] => (token_part(*token)?, 2),
                [b'%'] => {
                    return Err("the format ends in %; write %% for a percent sign".to_owned());
                }
                [b'\\', b'n', ..] => (Part::Byte(b'\n'), 2),
                [b'\\', b'r', ..] => (Part::Byte(b'\r'), 2),
                [b'\\', b't', ..] => (Part::Byte(b'\t'), 2),
                [b'\\', b'\\', ..] => (Part::Byte(b'\\'), 2),
                [b'\\', b'x', digits @ ..] => {
                    let byte = digits.get(..2).and_then(from_hex);
                    (Part::Byte(byte.ok_or("\\x needs two hexadecimal digits")?[0]), 4)
                }
                [byte, ..] => (Part::Byte(*byte), 1),
            };
            parts.push(part);
            rest = &rest[length..];
        }
    }

    /// `write_bytes` writes the parts that the producer chose.
    pub fn write<W: Write>(
        &self,
        out: &mut W,
        topic: &str,
        record: &ReadRecord,
        write_bytes: impl Fn(&mut W, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(-1, |it| it.len() as i32);
        self.0.iter().try_for_each(|part| match part {
            Part::Byte(byte) => out.write_all(&[*byte]),
            Part::Topic => out.write_all(topic.as_bytes()),
            Part::Partition => write!(out, "{}", record.partition),
            Part::Offset => write!(out, "{}", record.offset),
            Part::Timestamp => write!(out, "{}", record.timestamp_ms),
            Part::Key => write_bytes(out, record.key.as_deref().unwrap_or_default()),
            Part::KeyLength => write!(out, "{}", length(&record.key)),
            Part::Value => write_bytes(out, record.value.as_deref().unwrap_or_default()),
            Part::ValueLength => write!(out, "{}", length(&record.value)),
            Part::ValueLengthBinary => out.write_all(&length(&record.value).to_be_bytes()),
            Part::Headers => {
                let pairs = record.headers.iter().map(|(name, value)| {
                    [name.as_bytes(), b"=", value.as_deref().unwrap_or(b"NULL")].concat()
                });
                write_bytes(out, &pairs.collect::<Vec<_>>().join(&b','))
            }
        })
    }
}

fn token_part(token: u8) -> Result<Part, String> {
    Ok(match token {
        b'%' => Part::Byte(b'%'),
        b't' => Part::Topic,
        b'p' => Part::Partition,
        b'o' => Part::Offset,
        b'T' => Part::Timestamp,
        b'k' => Part::Key,
        b'K' => Part::KeyLength,
        b's' => Part::Value,
        b'S' => Part::ValueLength,
        b'R' => Part::ValueLengthBinary,
        b'h' => Part::Headers,
        _ => {
            let token = token.escape_ascii();
            return Err(format!("%{token} is not one of %t %p %o %T %k %K %s %S %R %h %%"));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_and_escapes_are_replaced_as_in_kcat() {
        let record = ReadRecord {
            partition: 1,
            offset: 2,
            timestamp_ms: 3,
            key: None,
            value: Some(b"%k".to_vec()),
            headers: vec![("a".to_owned(), Some(b"b".to_vec())), ("c".to_owned(), None)],
        };
        let format = Format::parse(r"%t-%p@%o %T [%k]%K [%s]%S %h 9%%\t\x00%R\n").unwrap();
        let mut out = Vec::new();
        format.write(&mut out, "t", &record, Write::write_all).unwrap();
        assert_eq!(out, b"t-1@2 3 []-1 [%k]2 a=b,c=NULL 9%\t\0\0\0\0\x02\n");
    }

    #[test]
    fn an_unknown_or_incomplete_token_is_rejected() {
        for bad in ["%v", "%é", "50%", r"\x4", r"\xgg"] {
            assert!(Format::parse(bad).is_err(), "{bad}");
        }
    }
}
