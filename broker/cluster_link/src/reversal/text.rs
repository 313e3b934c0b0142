//! The requests and words in which the old site asks the source about its topics
//! (`protocol::link::PROMOTIONS`). Neither side trusts the other's text.

use std::str::FromStr;

use metadata::TopicId;
use protocol::StrBytes;
use protocol::link::RESOURCE_TYPE;
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use crate::error::SourceError;
use crate::source::Pool;

/// The highest offset that a log can have.
const OFFSET_MAX: i64 = 1 << 62;

/// Reads the words of a text in order.
pub(super) struct Words<'a>(pub std::str::Split<'a, char>);

impl<'a> Words<'a> {
    pub(super) fn of(text: &'a str, separator: char) -> Words<'a> {
        Words(text.split(separator))
    }

    pub(super) fn parse<T: FromStr>(&mut self) -> Option<T> {
        self.0.next()?.parse().ok()
    }

    pub(super) fn offset(&mut self) -> Option<i64> {
        self.parse().filter(|offset| (0..=OFFSET_MAX).contains(offset))
    }

    pub(super) fn topic_id(&mut self) -> Option<TopicId> {
        Some(TopicId(u128::from_str_radix(self.0.next()?, 16).ok()?.to_be_bytes()))
    }
}

pub(super) fn id_text(id: TopicId) -> String {
    format!("{:x}", u128::from_be_bytes(id.0))
}

/// The entries that the source has for `keys` of the resource `name`.
pub(super) async fn describe(
    pool: &Pool,
    name: &'static str,
    keys: Vec<String>,
) -> Result<Vec<DescribeConfigsResourceResult>, SourceError> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_resource_name(StrBytes::from_static_str(name))
        .with_configuration_keys(Some(keys.into_iter().map(StrBytes::from_string).collect()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let mut response = pool.with_any(async |it| it.call(&request).await).await?;
    let result = response.results.pop().ok_or_else(malformed)?;
    let what = || "a request of the reversal, which needs Millrace at format version 9".to_owned();
    SourceError::check(result.error_code, what).map(|()| result.configs)
}

pub(super) fn malformed() -> SourceError {
    SourceError::Settings("the source's description of its promoted topics is invalid".to_owned())
}
