//! A record of an event: one line of JSON, whatever its bytes are.

use record_filter::{Filter, Header, Record};
use registry::AvroJson;

use crate::error::{GatewayError, Result};
use crate::read::{Field, Format, Shown, push_base64, push_json, push_string};

/// The parameter `format`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    /// JSON objects and arrays as they are, other text as a string, anything else in base64.
    Auto,
    /// Like `Auto`, with JSON as a string too.
    Text,
    Base64,
    /// Like `Auto`, after decoding what names a schema.
    Schema,
}

impl Encoding {
    pub fn parse(text: &str) -> Result<Encoding> {
        match text {
            "auto" => Ok(Encoding::Auto),
            "text" => Ok(Encoding::Text),
            "base64" => Ok(Encoding::Base64),
            "schema" => Ok(Encoding::Schema),
            _ => Err(GatewayError::invalid("format must be auto, text, base64 or schema")),
        }
    }
}

pub(super) struct EventFormat {
    pub encoding: Encoding,
    pub filter: Option<Filter>,
}

impl Format for EventFormat {
    const SEPARATOR: &'static [u8] = b",\ndata: ";
    const HAS_CLIENT_LIMIT: bool = false;
    const AVRO_JSON: AvroJson = AvroJson::Plain;

    fn decodes_schemas(&self) -> bool {
        self.encoding == Encoding::Schema
    }

    fn write(&self, out: &mut Vec<u8>, record: &Shown<'_>) -> Result<()> {
        if !record.is_oversized && self.filter.as_ref().is_some_and(|it| !matches(it, record)) {
            return Ok(());
        }
        let (partition, offset, time) =
            (record.partition.index, record.offset, record.timestamp_ms);
        out.extend(
            format!(r#"{{"partition":{partition},"offset":{offset},"timestamp":{time}"#).bytes(),
        );
        if record.is_oversized {
            out.extend(br#","error":"the record is too large for the gateway"}"#);
            return Ok(());
        }
        self.push_field(out, "key", record.key.as_ref());
        self.push_field(out, "value", record.value.as_ref());
        out.extend(br#","headers":["#);
        for (at, header) in record.headers.enumerate() {
            out.extend(if at == 0 { r#"{"key":"# } else { r#",{"key":"# }.bytes());
            push_string(out, &String::from_utf8_lossy(header.key));
            let value = header.value.map(|bytes| Field { bytes, decoded: None });
            self.push_field(out, "value", value.as_ref());
            out.push(b'}');
        }
        out.extend(b"]}");
        Ok(())
    }
}

impl EventFormat {
    /// Appends the member `name`, and those that say how to read it.
    fn push_field(&self, out: &mut Vec<u8>, name: &str, field: Option<&Field<'_>>) {
        let push_name = |out: &mut Vec<u8>, suffix: &str| {
            out.extend([",\"", name, suffix, "\":"].into_iter().flat_map(str::bytes));
        };
        push_name(out, "");
        let Some(field) = field else { return out.extend(b"null") };
        let format = self.push_content(out, field);
        push_name(out, "_format");
        push_string(out, format);
        if let Some(Err(reason)) = &field.decoded {
            push_name(out, "_error");
            push_string(out, reason);
        }
    }

    /// Returns the name of the form that it has chosen.
    fn push_content(&self, out: &mut Vec<u8>, field: &Field<'_>) -> &'static str {
        if let Some(Ok(json)) = &field.decoded
            && push_json(out, json).is_ok()
        {
            return "schema";
        }
        // Small integers and schema ids are valid UTF-8.
        let text = std::str::from_utf8(field.bytes).ok().filter(|text| !text.contains('\0'));
        let Some(text) = text.filter(|_| self.encoding != Encoding::Base64) else {
            push_base64(out, field.bytes);
            return "base64";
        };
        // A key such as 12345678901234567890 would lose digits as a browser's number.
        let is_structured = text.trim_ascii_start().starts_with(['{', '[']);
        if self.encoding != Encoding::Text && is_structured && push_json(out, text).is_ok() {
            return "json";
        }
        push_string(out, text);
        "text"
    }
}

fn matches(filter: &Filter, record: &Shown<'_>) -> bool {
    fn content<'a>(field: &'a Option<Field<'_>>) -> Option<&'a [u8]> {
        field.as_ref().map(|field| match &field.decoded {
            Some(Ok(json)) => json.as_bytes(),
            _ => field.bytes,
        })
    }
    let headers: Vec<Header<'_>> = record.headers.map(|it| (it.key, it.value)).collect();
    let (key, value) = (content(&record.key), content(&record.value));
    let verdict = filter.check(Record { key, value, headers: &headers });
    record.is_unparsed.set(verdict.is_unparsed);
    verdict.is_match
}
