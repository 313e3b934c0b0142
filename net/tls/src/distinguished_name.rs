//! Formats X.500 names by RFC 2253, with Java's choices where the RFC leaves one, so that ACLs
//! written for Kafka match.

use der::asn1::AnyRef;
use der::{Decode, Reader, Tag, Tagged};

const COMMON_NAME: &str = "2.5.4.3";
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// A type that `der` does not know.
const GENERAL_STRING: u8 = 0x1b;

/// The dotted identifier and the encoded value.
type Attribute<'a> = (String, &'a [u8]);

/// The relative names of a `Name`, most specific first. Their attributes keep their order.
fn relative_names(name: AnyRef<'_>) -> der::Result<Vec<Vec<Attribute<'_>>>> {
    let mut names = Vec::new();
    for set in name.decode_as::<Vec<AnyRef<'_>>>()?.into_iter().rev() {
        set.tag().assert_eq(Tag::Set)?;
        let mut attributes = Vec::new();
        for attribute in AnyRef::new(Tag::Sequence, set.value())?.decode_as::<Vec<AnyRef<'_>>>()? {
            attributes.push(attribute.sequence(|fields| {
                let id = dotted(AnyRef::decode(fields)?);
                let id = id.ok_or_else(|| Tag::ObjectIdentifier.value_error())?;
                let rest = fields.remaining_len();
                Ok((id, fields.read_slice(rest)?))
            })?);
        }
        names.push(attributes);
    }
    Ok(names)
}

/// `der`'s identifiers have arcs of 32 bits, and those under 2.25 have 128.
fn dotted(id: AnyRef<'_>) -> Option<String> {
    if id.tag() != Tag::ObjectIdentifier || id.value().last()? & 0x80 != 0 {
        return None;
    }
    let mut arcs = Vec::new();
    for digits in id.value().split_inclusive(|byte| byte & 0x80 == 0) {
        let add = |arc: u128, digit: &u8| Some(arc.checked_mul(128)? | u128::from(digit & 0x7f));
        let arc = digits.iter().try_fold(0, add)?;
        match (arcs.is_empty(), (arc / 40).min(2)) {
            (true, top) => arcs.extend([top, arc - 40 * top]),
            (false, _) => arcs.push(arc),
        }
    }
    Some(arcs.iter().map(u128::to_string).collect::<Vec<_>>().join("."))
}

pub(crate) fn format(name: AnyRef<'_>) -> der::Result<String> {
    let join = |name: &Vec<Attribute<'_>>| name.iter().map(attribute).collect::<Vec<_>>().join("+");
    Ok(relative_names(name)?.iter().map(join).collect::<Vec<_>>().join(","))
}

pub(crate) fn common_name(name: AnyRef<'_>) -> Option<String> {
    let mut attributes = relative_names(name).ok()?.into_iter().flatten();
    text(attributes.find(|(oid, _)| oid == COMMON_NAME)?.1)
}

fn attribute((oid, value): &Attribute<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(known, _)| known == oid).map(|(_, keyword)| *keyword);
    match (keyword, text(value)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escape(&text)),
        _ => {
            let hex: String = value.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{hex}", keyword.unwrap_or(oid))
        }
    }
}

/// `None` for invalid text too: replacing bytes could give two subjects the same name.
fn text(encoded: &[u8]) -> Option<String> {
    let mut encoded = encoded.to_vec();
    if encoded.first() == Some(&GENERAL_STRING) {
        encoded[0] = Tag::Utf8String.octet();
    }
    let value = AnyRef::from_der(&encoded).ok()?;
    match (value.tag(), value.value().as_chunks::<2>()) {
        (Tag::Utf8String | Tag::PrintableString | Tag::TeletexString | Tag::Ia5String, _) => {
            String::from_utf8(value.value().to_vec()).ok()
        }
        (Tag::BmpString, (units, [])) => {
            let units = units.iter().map(|unit| u16::from_be_bytes(*unit));
            char::decode_utf16(units).collect::<Result<_, _>>().ok()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    let start = text.len() - text.trim_start_matches([' ', '\r']).len();
    let inner = start..text.trim_end_matches([' ', '\r']).len();
    let mut escaped = String::new();
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn formatted(set: &[u8]) -> String {
        let encoded = [&[0x31, u8::try_from(set.len()).unwrap()][..], set].concat();
        format(AnyRef::new(Tag::Sequence, &encoded).unwrap()).unwrap()
    }

    #[test]
    fn unsorted_attributes_rare_strings_and_large_arcs_keep_their_names() {
        let unit = b"\x30\x08\x06\x03\x55\x04\x0b\x0c\x01b";
        let common = b"\x30\x08\x06\x03\x55\x04\x03\x1b\x01a";
        assert_eq!(formatted(&[*unit, *common].concat()), "OU=b+CN=a");
        let universal = b"\x30\x0b\x06\x03\x55\x04\x03\x1c\x04\0\0\0a";
        assert_eq!(formatted(universal), "CN=#1c0400000061");
        let large = b"\x30\x0c\x06\x07\x69\x81\x80\x80\x80\x80\0\x0c\x01a";
        assert_eq!(formatted(large), "2.25.34359738368=#0c0161");
    }
}
