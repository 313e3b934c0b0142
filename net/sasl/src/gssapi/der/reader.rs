//! Reads consecutive DER elements from a slice.

use super::{tag, time};

/// The input is truncated, or is not the expected structure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid DER encoding")]
pub struct Malformed;

/// A cursor over consecutive elements.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader(bytes)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The unread bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    /// The content of the next element, which must have this tag.
    pub fn bytes(&mut self, tag: u8) -> Result<&'a [u8], Malformed> {
        let [found, first, rest @ ..] = self.0 else { return Err(Malformed) };
        let (length, rest) = match *first {
            _ if *found != tag => return Err(Malformed),
            0..=0x7f => (usize::from(*first), rest),
            0x81..=0x84 => {
                let digits = usize::from(first & 0x7f);
                let (digits, rest) = rest.split_at_checked(digits).ok_or(Malformed)?;
                (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), rest)
            }
            _ => return Err(Malformed),
        };
        let (content, rest) = rest.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(content)
    }

    /// A reader inside the next element, which must have this tag.
    pub fn enter(&mut self, tag: u8) -> Result<Reader<'a>, Malformed> {
        self.bytes(tag).map(Reader)
    }

    /// Like [`Self::enter`], but reads nothing if the next element has another tag.
    pub fn optional(&mut self, tag: u8) -> Result<Option<Reader<'a>>, Malformed> {
        (self.0.first() == Some(&tag)).then(|| self.enter(tag)).transpose()
    }

    pub fn sequence(&mut self) -> Result<Reader<'a>, Malformed> {
        self.enter(tag::SEQUENCE)
    }

    /// A reader inside `[number] EXPLICIT`.
    pub fn field(&mut self, number: u8) -> Result<Reader<'a>, Malformed> {
        self.enter(tag::explicit(number))
    }

    pub fn optional_field(&mut self, number: u8) -> Result<Option<Reader<'a>>, Malformed> {
        self.optional(tag::explicit(number))
    }

    pub fn octets(&mut self) -> Result<&'a [u8], Malformed> {
        self.bytes(tag::OCTET_STRING)
    }

    /// The bytes of a BIT STRING, without the count of unused bits.
    pub fn bits(&mut self) -> Result<&'a [u8], Malformed> {
        self.bytes(tag::BIT_STRING)?.get(1..).ok_or(Malformed)
    }

    /// An INTEGER of at most 64 bits.
    pub fn integer(&mut self) -> Result<i64, Malformed> {
        match self.bytes(tag::INTEGER)? {
            [first, rest @ ..] if rest.len() < 8 => {
                let high = i64::from(first.cast_signed());
                Ok(rest.iter().fold(high, |value, byte| value << 8 | i64::from(*byte)))
            }
            _ => Err(Malformed),
        }
    }

    /// A GeneralizedTime, in seconds since the Unix epoch.
    pub fn time(&mut self) -> Result<i64, Malformed> {
        time::parse(self.bytes(tag::GENERALIZED_TIME)?).ok_or(Malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gssapi::der::write;

    #[test]
    fn written_values_are_read_back() {
        for value in [0, 1, -1, 127, 128, -128, -129, 1 << 31, i64::MAX, i64::MIN] {
            assert_eq!(Reader::new(&write::integer(value)).integer(), Ok(value));
        }
        for length in [0, 127, 128, 255, 256, 70_000] {
            let content = vec![7; length];
            assert_eq!(Reader::new(&write::octets(&content)).octets(), Ok(&content[..]));
        }
        for seconds in [0, 951_782_400, 2_524_607_999, 2_524_608_000, 4_107_542_400] {
            assert_eq!(Reader::new(&write::generalized_time(seconds)).time(), Ok(seconds));
        }
    }

    #[test]
    fn known_encodings_are_decoded() {
        let rsa = [6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];
        assert_eq!(write::oid(&[1, 2, 840, 113_549, 1, 1, 1]), rsa);
        assert_eq!(Reader::new(b"\x18\x0f20000229000000Z").time(), Ok(951_782_400));
    }

    #[test]
    fn a_length_beyond_the_input_or_an_indefinite_one_is_malformed() {
        for bytes in [&[4u8, 2, 0][..], &[4, 0x84, 0xff, 0xff, 0xff, 0xff], &[4, 0x80, 0, 0], &[4]]
        {
            assert!(Reader::new(bytes).octets().is_err(), "{bytes:?}");
        }
    }
}
