//! Keeps every log event on one line, whatever text a client put into it.

use std::fmt::{self, Write};

use tracing::Level;
use tracing::field::Field;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// Writes one field of a text line, with control characters escaped.
pub(super) fn write_field(
    writer: &mut Writer<'_>,
    field: &Field,
    value: &dyn fmt::Debug,
) -> fmt::Result {
    if field.name() != "message" {
        write!(writer, "{field}=")?;
    }
    writer.write_str(&escape(&format!("{value:?}"), |c| c.escape_debug().to_string()))
}

/// A JSON line for text that does not come through `tracing`, in the layout of those that do.
pub(super) fn json_line(level: Level, message: &str) -> String {
    let mut timestamp = String::new();
    let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
    let fields = serde_json::json!({ "message": message });
    format!(
        "{{\"timestamp\":\"{timestamp}\",\"level\":\"{level}\",\"fields\":{fields},\
         \"target\":\"millrace\"}}\n"
    )
}

/// Adds the node id to a JSON line, and escapes the control characters that JSON lets through.
pub(super) fn finish_json(line: &str, node_id: Option<i32>) -> String {
    let object = line.trim_end().strip_suffix('}').unwrap_or(line);
    let mut line = escape(object, |c| format!("\\u{:04x}", u32::from(c)));
    if let Some(node_id) = node_id {
        let _ = write!(line, ",\"node_id\":{node_id}");
    }
    line + "}\n"
}

/// Replaces what a terminal or a line-based tool would act on.
fn escape(text: &str, replacement: impl Fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        // Line separators and bidirectional overrides.
        match c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            true => escaped.push_str(&replacement(c)),
            false => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_line_keeps_its_text_and_has_no_control_characters() {
        let message = "a\n\x1b[2J\u{7f}\u{9b}\u{2028}\"}";
        let line = finish_json(&json_line(Level::ERROR, message), Some(7));
        assert!(line.is_ascii() && !line.trim_end().contains(char::is_control), "{line:?}");
        let parsed: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(parsed["fields"]["message"], message);
        assert_eq!((&parsed["level"], &parsed["node_id"]), (&"ERROR".into(), &7.into()));
    }
}
