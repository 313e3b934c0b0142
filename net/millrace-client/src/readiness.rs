//! Says what a client still waits for before it can produce or fetch, and whether waiting can help.

use protocol::ErrorCode as Code;

use crate::context::Context;
use crate::network::Lane;
use crate::{Error, ErrorClass, Topic, TopicPartition};

/// The best explanation for a wait that has not ended.
pub(crate) struct Obstacle {
    pub error: Error,
    /// Whether a retry would probably meet it again.
    pub is_final: bool,
}

pub(crate) type Readiness = Result<(), Obstacle>;

impl Obstacle {
    /// Nothing has failed.
    pub const PENDING: Obstacle = Obstacle { error: Error::TimedOut, is_final: false };
}

impl From<Error> for Obstacle {
    fn from(error: Error) -> Obstacle {
        Obstacle { is_final: is_final(&error), error }
    }
}

fn is_final(error: &Error) -> bool {
    error.class() != ErrorClass::Repeat
}

/// Explains the wait for a response that any broker can give. One unusable address says nothing
/// about the others, even if it rejects the login: it may be another listener.
pub(crate) fn awaiting_any_broker(cx: &Context) -> Obstacle {
    if cx.network.address_ids().any(|id| cx.network.is_open(id, Lane::Metadata)) {
        return Obstacle::PENDING;
    }
    let errors = || cx.network.address_ids().map(|id| cx.network.error(id, Lane::Metadata));
    let is_rejected = |error: &Error| matches!(error, Error::Authentication { .. });
    let gravest = errors().flatten().max_by_key(|error| (is_rejected(error), is_final(error)));
    gravest.map_or(Obstacle::PENDING, |error| Obstacle {
        error: error.clone(),
        is_final: is_final(error) && errors().all(|it| it.is_some()),
    })
}

/// Explains the wait for a coordinator, whose connection is on `lane`. It may move, so its failure
/// is never final.
pub(crate) fn awaiting_coordinator(cx: &Context, lane: Lane) -> Obstacle {
    let closed = cx.network.address_ids().filter(|id| !cx.network.is_open(*id, lane));
    let error = closed.filter_map(|id| cx.network.error(id, lane)).next().cloned();
    error.map_or_else(|| awaiting_any_broker(cx), |error| Obstacle { error, is_final: false })
}

/// The topic's number of partitions, once that is known.
pub(crate) fn check_topic(cx: &Context, topic: Topic) -> Result<i32, Obstacle> {
    if let Some(code) = cx.metadata.error(topic) {
        return Err(code.error().into());
    }
    cx.metadata.partition_count(topic).map_err(|error| match error {
        Error::MetadataPending => awaiting_any_broker(cx),
        error => error.into(),
    })
}

/// Whether the connection to the partition's leader is open.
pub(crate) fn check_leader(cx: &Context, partition: TopicPartition, lane: Lane) -> Readiness {
    if partition.partition >= check_topic(cx, partition.topic)? {
        return Err(Error::broker(Code::UnknownTopicOrPartition).into());
    }
    let leader = cx.metadata.leader(partition).ok_or(Error::broker(Code::LeaderNotAvailable))?;
    match (cx.network.is_open(leader.broker, lane), cx.network.error(leader.broker, lane)) {
        (true, _) => Ok(()),
        (false, Some(error)) => Err(error.clone().into()),
        (false, None) => Err(Obstacle::PENDING),
    }
}
