//! The bodies of requests to an instance.

use std::sync::Arc;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::text;

const BODY_BYTES_MAX: usize = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Subscribe {
    pub topics: Option<Vec<String>>,
    pub topic_pattern: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Partitions {
    pub partitions: Vec<Partition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Partition {
    pub topic: String,
    pub partition: i32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Commit {
    pub offsets: Option<Vec<Offset>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Seek {
    pub offsets: Option<Vec<Offset>>,
    pub timestamps: Option<Vec<Timestamp>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Offset {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub metadata: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Timestamp {
    pub topic: String,
    pub partition: i32,
    pub timestamp: String,
    #[serde(rename = "metadata")]
    _metadata: Option<String>,
}

/// Valid JSON that the route cannot use.
pub(super) fn unprocessable(message: impl ToString) -> GatewayError {
    GatewayError::coded(422, message)
}

/// The body, or `None` if it is empty or null.
pub(super) async fn optional<T>(call: &Arc<Call>) -> Result<Option<T>>
where
    T: DeserializeOwned + Send + 'static,
{
    let parse = |call: &Call| {
        let body = call.body();
        if body.len() > BODY_BYTES_MAX {
            let message = format!("the body exceeds the limit of {BODY_BYTES_MAX} bytes");
            return Err(GatewayError::TooLarge(message));
        }
        let text = text::of_body(body)?;
        if text.trim_ascii().is_empty() {
            return Ok(None);
        }
        serde_json::from_str(text).map_err(|error| match error.is_data() {
            true => unprocessable(error),
            false => GatewayError::Invalid(format!("the body is not valid JSON: {error}")),
        })
    };
    call.load().await?;
    call.blocking(parse).await
}

pub(super) async fn required<T: DeserializeOwned + Send + 'static>(call: &Arc<Call>) -> Result<T> {
    optional(call).await?.ok_or_else(|| unprocessable("this request needs a body"))
}
