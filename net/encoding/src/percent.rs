//! The percent-encoding of URLs (RFC 3986). Decoding keeps a `+`.

/// Escapes every byte but letters, digits, `-`, `_` and `.`: for a path segment or a query value.
pub fn encode(text: impl AsRef<[u8]>) -> String {
    let escape = |byte: &u8| match byte.is_ascii_alphanumeric() || b"-_.".contains(byte) {
        true => char::from(*byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.as_ref().iter().map(escape).collect()
}

/// Returns `None` if an escape is malformed or the result is not UTF-8.
pub fn decode(text: &str) -> Option<String> {
    let (bytes, is_well_formed) = decode_bytes(text);
    String::from_utf8(bytes).ok().filter(|_| is_well_formed)
}

/// Keeps malformed escapes as they are, and replaces invalid UTF-8.
pub fn decode_lossy(text: &str) -> String {
    String::from_utf8_lossy(&decode_bytes(text).0).into_owned()
}

fn decode_bytes(text: &str) -> (Vec<u8>, bool) {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next().unwrap_or_default().as_bytes().to_vec();
    let mut is_well_formed = true;
    for piece in pieces {
        let escape = piece.split_at_checked(2);
        let escape =
            escape.and_then(|(digits, rest)| Some((u8::from_str_radix(digits, 16).ok()?, rest)));
        is_well_formed &= escape.is_some();
        let (byte, rest) = escape.unwrap_or((b'%', piece));
        bytes.push(byte);
        bytes.extend(rest.bytes());
    }
    (bytes, is_well_formed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delimiters_and_bytes_beyond_ascii_are_escaped() {
        assert_eq!(encode("a-1_./ %é"), "a-1_.%2F%20%25%C3%A9");
    }

    #[test]
    fn only_the_lossy_decoder_accepts_malformed_escapes_and_invalid_utf8() {
        assert_eq!(decode("a%2Fb+%c3%a9").as_deref(), Some("a/b+é"));
        assert_eq!(["%", "%2", "%zz", "%aé", "%ff"].map(decode), [const { None }; 5]);
        assert_eq!(decode_lossy("%%41%zz%ff%2"), "%A%zz\u{fffd}%2");
    }
}
