//! The API call that produces one record.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::{Codec, NewRecord};
use registry_log::SchemaId;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::{schemas, topics};
use crate::call::Call;
use crate::error::{ApiError, Result};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
enum Content {
    Text(String),
    Base64(String),
    /// JSON that is encoded with the latest schema of a subject.
    Schema {
        subject: String,
        json: String,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    name: String,
    value: Content,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    partition: Option<i32>,
    key: Option<Content>,
    value: Option<Content>,
    #[serde(default)]
    headers: Vec<Header>,
}

pub fn produce(call: &Call<'_>) -> Result<Value> {
    let Body { partition, key, value, mut headers } = call.body()?;
    for (field, is_key) in [(&key, true), (&value, false)] {
        // Consumers would prefer such a header to the id that precedes the data.
        if matches!(field, Some(Content::Schema { .. })) {
            headers.retain(|it| it.name != SchemaId::header_name(is_key));
        }
    }
    // The writer would create a missing topic.
    topics::find(call, &*call.image()?)?;
    let bytes = |content| match content {
        Content::Text(text) => Ok(text.into_bytes()),
        Content::Base64(text) => {
            STANDARD.decode(text).map_err(|e| ApiError::Invalid(format!("invalid base64: {e}")))
        }
        Content::Schema { subject, json } => schemas::encode(call, &subject, &json),
    };
    let headers = headers.into_iter().map(|Header { name, value }| Ok((name, bytes(value)?)));
    let record = NewRecord {
        headers: headers.collect::<Result<_>>()?,
        key: key.map(bytes).transpose()?,
        value: value.map(bytes).transpose()?,
        timestamp_ms: runtime::time::wall_clock_ms(),
    };
    let mut client = call.client()?;
    let mut writer = client.writer(call.name(), partition, Codec::None)?;
    writer.write(&record)?;
    writer.flush()?;
    call.audit(format_args!("produced a record to topic {}", call.name()));
    Ok(json!({}))
}
