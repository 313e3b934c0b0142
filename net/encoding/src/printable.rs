//! Keeps text that clients chose from driving the terminal or forging lines of output.

use std::fmt::Write;

/// Control characters, line separators, and the characters that reverse the direction of text.
fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes unsafe characters as in Rust, such as `\n` and `\u{1b}`. Applying it twice changes
/// nothing more.
pub fn printable(text: &str) -> String {
    printable_bytes(text.as_bytes(), &[])
}

/// Like [`printable`], but leaves line breaks and tabs.
pub fn printable_lines(text: &str) -> String {
    printable_bytes(text.as_bytes(), &['\n', '\t'])
}

/// Like [`printable`], but leaves the characters in `kept`, and shows invalid UTF-8 as `\xff`.
pub fn printable_bytes(bytes: &[u8], kept: &[char]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match is_unsafe(c) && !kept.contains(&c) {
                true => text.extend(c.escape_debug()),
                false => text.push(c),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Escapes the unsafe characters that JSON allows in strings; the parsed value stays the same.
pub fn printable_json(json: String) -> String {
    let is_raw = |c: char| c != '\n' && is_unsafe(c);
    if !json.contains(is_raw) {
        return json;
    }
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        match is_raw(c) {
            true => _ = write!(text, "\\u{:04x}", u32::from(c)),
            false => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const NAME: &str = "é\x1b[2J\n\u{9b}\u{202e}";

    #[test]
    fn unsafe_characters_become_text_once() {
        let escaped = r"é\u{1b}[2J\n\u{9b}\u{202e}";
        assert_eq!(printable(NAME), escaped);
        assert_eq!(printable(escaped), escaped);
        assert_eq!(printable_bytes(b"a\xff\n\r", &['\n']), "a\\xff\n\\r");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let text = printable_json(json!([NAME]).to_string());
        assert!(!text.contains(is_unsafe), "{text:?}");
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), json!([NAME]));
    }
}
