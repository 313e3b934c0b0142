//! Links to other clusters. Only Millrace has them.

mod reversal;

use std::collections::BTreeMap;

use protocol::link::{
    ALLOW_DATA_LOSS, DIGEST, DRY_RUN, FORCE, NOTICE, OPERATION, PARTITION, RESOURCE_TYPE,
    SOURCE_CLUSTER_ID, STATE, TOPIC,
};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::wire::STRING_BYTES_MAX;
use protocol::{ErrorCode, StrBytes};

pub use self::reversal::{OffsetRange, Reversal, ReversalOptions, ReversalState, SiteDifference};
use crate::client::{Client, retry};
use crate::error::ClientError;

/// The state of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkStatus {
    pub name: String,
    /// `active`, `reversing` or `promoted`.
    pub state: String,
    pub source_cluster_id: String,
    /// The settings that are not secret.
    pub settings: BTreeMap<String, String>,
    /// The problems of the last sync.
    pub notices: Vec<String>,
    pub topics: Vec<MirrorTopic>,
}

/// A topic of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorTopic {
    pub name: String,
    /// `mirroring`, `failed`, `reversing` or `promoted`.
    pub state: String,
    /// Why it has failed.
    pub error: Option<String>,
    /// By index; empty once it is promoted.
    pub partitions: Vec<MirrorPartition>,
}

/// A partition of a mirror topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorPartition {
    pub end_offset: Option<i64>,
    /// As of the last fetch.
    pub source_end_offset: Option<i64>,
    /// Why it is not being copied.
    pub error: Option<String>,
}

impl MirrorPartition {
    /// The offsets that it lacks.
    pub fn lag(&self) -> Option<i64> {
        Some((self.source_end_offset? - self.end_offset?).max(0))
    }

    /// The lag, unless copying is interrupted: the source's end is as of the last fetch.
    pub fn current_lag(&self) -> Option<i64> {
        self.lag().filter(|_| self.error.is_none())
    }
}

impl MirrorTopic {
    /// The offsets that it lacks, if that is known for every partition.
    pub fn lag(&self) -> Option<i64> {
        self.partitions
            .iter()
            .map(MirrorPartition::lag)
            .reduce(|a, b| Some(a?.saturating_add(b?)))?
    }

    /// The lag, unless the topic has a [problem](MirrorTopic::problem).
    pub fn current_lag(&self) -> Option<i64> {
        self.lag().filter(|_| self.problem().is_none())
    }

    /// Why the topic has failed, or why the first of its interrupted partitions is.
    pub fn problem(&self) -> Option<String> {
        let mut partitions = self.partitions.iter().enumerate();
        let first = || {
            partitions.find_map(|(at, it)| Some(format!("partition {at}: {}", it.error.as_ref()?)))
        };
        self.error.clone().or_else(first)
    }
}

/// The calls that manage links.
pub struct Links<'a>(&'a mut Client);

impl<'a> Links<'a> {
    /// Manages the links of the cluster that `client` is connected to.
    pub fn of(client: &'a mut Client) -> Links<'a> {
        Links(client)
    }

    /// Creates a link. `settings` has `bootstrap.servers`, `topics`, and the result of
    /// [`crate::Security::self_contained`].
    pub fn create(
        &mut self,
        name: &str,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), ClientError> {
        self.perform("create", name, settings.iter().map(|(key, value)| (&**key, &**value)))
    }

    /// Changes the given settings, and resumes the mirrors that have failed.
    pub fn update(
        &mut self,
        name: &str,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), ClientError> {
        self.perform("update", name, settings.iter().map(|(key, value)| (&**key, &**value)))
    }

    /// Makes the given topics writable, or all. Without `force`, it fails with INVALID_TXN_STATE
    /// while the mirrors lack anything of the source.
    pub fn promote(
        &mut self,
        name: &str,
        topics: &[String],
        force: bool,
    ) -> Result<(), ClientError> {
        let topics = topics.iter().map(|topic| (TOPIC, topic.as_str()));
        self.perform("promote", name, topics.chain(force.then_some((FORCE, "true"))))
    }

    /// Performs the next step of making this cluster's topics mirrors of the copies that the source
    /// has promoted. `settings` are those of [`Links::create`]. Call it until the state is final;
    /// after [`ReversalState::Unconfirmed`], with the digest of that result.
    pub fn reverse(
        &mut self,
        name: &str,
        settings: &BTreeMap<String, String>,
        options: &ReversalOptions,
    ) -> Result<Reversal, ClientError> {
        let settings = settings.iter().map(|(key, value)| (&**key, &**value));
        let arguments = settings
            .chain(options.is_dry_run.then_some((DRY_RUN, "true")))
            .chain(options.allows_data_loss.then_some((ALLOW_DATA_LOSS, "true")))
            .chain(options.digest.as_deref().map(|digest| (DIGEST, digest)));
        let results = self.call("reverse", name, arguments)?;
        Reversal::parse(&results).ok_or_else(|| ClientError::Refused {
            what: format!("reverse link {name}"),
            code: ErrorCode::UnknownServerError,
            reason: "the node's report is not understood by this version".to_owned(),
        })
    }

    /// Whether a promotion or reversal that failed with this error may succeed later.
    pub fn is_not_drained(error: &ClientError) -> bool {
        error.code() == Some(ErrorCode::InvalidTxnState)
    }

    /// Deletes a link; `with_topics` also deletes its topics that are not promoted.
    pub fn delete(&mut self, name: &str, with_topics: bool) -> Result<(), ClientError> {
        self.perform("delete", name, with_topics.then_some((FORCE, "true")).into_iter())
    }

    /// The state of one link, or of all.
    pub fn status(&mut self, name: Option<&str>) -> Result<Vec<LinkStatus>, ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(RESOURCE_TYPE)
            .with_resource_name(text("the name", name.unwrap_or_default())?);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        self.0.ask(&request)?.results.iter().map(parse).collect()
    }

    fn perform<'b>(
        &mut self,
        operation: &'b str,
        name: &str,
        arguments: impl Iterator<Item = (&'b str, &'b str)>,
    ) -> Result<(), ClientError> {
        self.call(operation, name, arguments).map(drop)
    }

    fn call<'b>(
        &mut self,
        operation: &'b str,
        name: &str,
        arguments: impl Iterator<Item = (&'b str, &'b str)>,
    ) -> Result<Vec<AlterConfigsResourceResponse>, ClientError> {
        let configs = [(OPERATION, operation)].into_iter().chain(arguments).map(|(key, value)| {
            let value = Some(text(key, value)?);
            Ok(AlterableConfig::default().with_name(text("a key", key)?).with_value(value))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(RESOURCE_TYPE)
            .with_resource_name(text("the name", name)?)
            .with_configs(configs.collect::<Result<_, ClientError>>()?);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let what = || format!("{operation} link {name}");
        retry(|| {
            let results = self.0.any()?.call(&request)?.responses;
            results.iter().try_for_each(|it| {
                ClientError::check(what, it.error_code, it.error_message.as_deref())
            })?;
            Ok(results)
        })
    }
}

fn text(key: &str, value: &str) -> Result<StrBytes, ClientError> {
    match value.len() {
        0..=STRING_BYTES_MAX => Ok(StrBytes::from_string(value.to_owned())),
        _ => Err(ClientError::Refused {
            what: key.to_owned(),
            code: ErrorCode::InvalidRequest,
            reason: format!("it is longer than {STRING_BYTES_MAX} bytes"),
        }),
    }
}

fn parse(result: &DescribeConfigsResult) -> Result<LinkStatus, ClientError> {
    let what = || "describe links".to_owned();
    ClientError::check(what, result.error_code, result.error_message.as_deref())?;
    let mut link = LinkStatus { name: result.resource_name.to_string(), ..LinkStatus::default() };
    for entry in &result.configs {
        let value = entry.value.as_deref().unwrap_or_default().to_owned();
        let mut words = value.splitn(3, ' ').map(str::to_owned);
        let (first, second, error) = (words.next(), words.next(), words.next());
        let offset = |word: Option<String>| word?.parse().ok().filter(|offset: &i64| *offset >= 0);
        match (entry.name.as_str(), link.topics.last_mut()) {
            (STATE, _) => link.state = value,
            (SOURCE_CLUSTER_ID, _) => link.source_cluster_id = value,
            (NOTICE, _) => link.notices.push(value),
            (TOPIC, _) => {
                let (name, state) = (first.unwrap_or_default(), second.unwrap_or_default());
                link.topics.push(MirrorTopic { name, state, error, partitions: Vec::new() });
            }
            (PARTITION, Some(topic)) => {
                let (end_offset, source_end_offset) = (offset(first), offset(second));
                topic.partitions.push(MirrorPartition { end_offset, source_end_offset, error });
            }
            (key, _) => drop(link.settings.insert(key.to_owned(), value)),
        }
    }
    Ok(link)
}
