//! Formats X.500 names by RFC 2253, with Java's choices where the RFC leaves one, so that ACLs
//! written for Kafka match.

use der::{Element, Malformed, Reader, tag};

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

type Attribute<'a> = (String, Element<'a>);

/// The relative names in the content of a `Name`, most specific first.
fn relative_names(name: &[u8]) -> Result<Vec<Vec<Attribute<'_>>>, Malformed> {
    let (mut reader, mut names) = (Reader::new(name), Vec::new());
    while !reader.is_empty() {
        let (mut set, mut attributes) = (reader.enter(tag::SET)?, Vec::new());
        while !set.is_empty() {
            let mut attribute = set.sequence()?;
            attributes.push((attribute.oid()?, attribute.any()?));
        }
        names.push(attributes);
    }
    names.reverse();
    Ok(names)
}

pub(crate) fn format(name: &[u8]) -> Result<String, Malformed> {
    let join = |name: &Vec<Attribute<'_>>| name.iter().map(attribute).collect::<Vec<_>>().join("+");
    Ok(relative_names(name)?.iter().map(join).collect::<Vec<_>>().join(","))
}

pub(crate) fn common_name(name: &[u8]) -> Option<String> {
    let mut attributes = relative_names(name).ok()?.into_iter().flatten();
    text(&attributes.find(|(oid, _)| oid == COMMON_NAME)?.1)
}

fn attribute((oid, value): &Attribute<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(known, _)| known == oid).map(|(_, keyword)| *keyword);
    match (keyword, text(value)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escape(&text)),
        _ => {
            let hex: String = value.encoded.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{hex}", keyword.unwrap_or(oid))
        }
    }
}

/// `None` for invalid text too: replacing bytes could give two subjects the same name.
fn text(value: &Element<'_>) -> Option<String> {
    use tag::{BMP_STRING, GENERAL_STRING, IA5_STRING, PRINTABLE_STRING, T61_STRING, UTF8_STRING};
    match (value.tag, value.content.as_chunks::<2>()) {
        (UTF8_STRING | PRINTABLE_STRING | T61_STRING | IA5_STRING | GENERAL_STRING, _) => {
            String::from_utf8(value.content.to_vec()).ok()
        }
        (BMP_STRING, (units, [])) => {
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
