//! The peer calls of a settlement, from format version 9 on.
//!
//! Each names replicas of the receiving shard. Its response has one element for each of them,
//! which is `None` if the shard cannot serve that replica now.

use cluster::{Method, PeerCall};
use metadata::PartitionId;
use serde::{Deserialize, Serialize};

use super::history::History;
use super::trace::Trace;

/// A producer id and the epoch of a transaction's records. With `transaction.version` 2 it
/// identifies the transaction; older clients have many transactions in one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Session {
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
}

/// A replica that is asked.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Asked {
    pub(super) id: PartitionId,
    /// The partition has a majority, so only its leader knows its end.
    pub(super) must_lead: bool,
}

/// A transaction that has records on a partition, and no marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenTransaction {
    pub(super) session: Session,
    pub(super) first_offset: i64,
    /// The timestamp of its last batch, which the client may have chosen.
    pub(super) last_timestamp: i64,
    /// That of the producer's last marker on the partition, or -1.
    pub(super) coordinator_epoch: i32,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ending {
    pub(super) session: Session,
    pub(super) is_commit: bool,
    /// The marker has the next epoch.
    pub(super) bumps_epoch: bool,
}

impl Ending {
    pub(super) fn marker_epoch(&self) -> i16 {
        self.session.epoch.saturating_add(self.bumps_epoch.into())
    }
}

/// The marker of one open transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PlannedMarker {
    pub(super) ending: Ending,
    pub(super) first_offset: i64,
    /// The highest that the partition knows for the producer. It accepts that, and still accepts
    /// the markers of the current coordinator afterwards.
    pub(super) coordinator_epoch: i32,
}

/// The markers that a retired id's coordinator still has to write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Undelivered {
    pub(super) ending: Ending,
    pub(super) partitions: Vec<PartitionId>,
}

/// Lists the open transactions of partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ListOpenTransactions(pub(super) Vec<Asked>);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OpenTransactions {
    /// The end of the replica, with its uncommitted batches.
    pub(super) end: i64,
    pub(super) open: Vec<OpenTransaction>,
}

impl PeerCall for ListOpenTransactions {
    const METHOD: Method = Method::ListOpenTransactions;
    type Response = Vec<Option<OpenTransactions>>;
}

/// Finds the last markers of sessions in partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TraceMarkers {
    pub(super) partitions: Vec<Asked>,
    pub(super) sessions: Vec<Session>,
}

impl PeerCall for TraceMarkers {
    const METHOD: Method = Method::TraceMarkers;
    type Response = Vec<Option<Vec<(Session, Trace)>>>;
}

/// Asks partitions of `__transaction_state` for their current state.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SurveyCoordinators {
    pub(super) coordinators: Vec<Asked>,
    pub(super) producer_ids: Vec<i64>,
    /// A leader lists only its ongoing transactions that include one of these.
    pub(super) elected: Vec<PartitionId>,
    /// A leader aborts those transactions before it responds.
    pub(super) aborts: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct CoordinatorSurvey {
    /// Those of the producer ids that belong to its transactional ids.
    pub(super) owned: Vec<i64>,
    pub(super) unfinished: Vec<Unfinished>,
}

/// A transaction that its coordinator has not completed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Unfinished {
    pub(super) transactional_id: String,
    pub(super) session: Session,
    pub(super) is_ongoing: bool,
    pub(super) partitions: Vec<PartitionId>,
}

impl PeerCall for SurveyCoordinators {
    const METHOD: Method = Method::SurveyCoordinators;
    type Response = Vec<Option<CoordinatorSurvey>>;
}

/// Reads the transactions of sessions from the logs of `__transaction_state`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ReadHistories {
    pub(super) coordinators: Vec<Asked>,
    pub(super) sessions: Vec<Session>,
}

impl PeerCall for ReadHistories {
    const METHOD: Method = Method::ReadHistories;
    type Response = Vec<Option<Vec<(Session, History)>>>;
}

/// Appends markers to frozen replicas, and responds once they are durable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AppendMarkers(pub(super) Vec<(PartitionId, Vec<PlannedMarker>)>);

impl PeerCall for AppendMarkers {
    const METHOD: Method = Method::AppendMarkers;
    type Response = Vec<Option<()>>;
}

/// Retires all ids of frozen replicas of `__transaction_state`, and responds once that is durable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RetireIds(pub(super) Vec<(PartitionId, Vec<Undelivered>)>);

impl PeerCall for RetireIds {
    const METHOD: Method = Method::RetireTransactionalIds;
    type Response = Vec<Option<()>>;
}

#[cfg(test)]
mod tests {
    use metadata::{Extensions, TopicId};

    use super::super::history::Logged;
    use super::super::trace::Traced;
    use super::*;

    const ID: PartitionId = PartitionId { topic: TopicId([0xff; 16]), index: 1 };
    const ASKED: Asked = Asked { id: ID, must_lead: true };
    const SESSION: Session = Session { producer_id: 2, epoch: 3 };
    const ENDING: Ending = Ending { session: SESSION, is_commit: true, bumps_epoch: false };

    /// The bytes in hexadecimal, with `T` for the topic id.
    fn hex(body: &impl Serialize) -> String {
        let bytes = Extensions::default().encode_after(body);
        let text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        text.replace(&"f".repeat(32), "T")
    }

    #[test]
    fn the_calls_keep_their_bytes() {
        let (asked, sessions) = (|| vec![ASKED], || vec![SESSION]);
        assert_eq!(hex(&ListOpenTransactions(asked())), "01T0201");
        assert_eq!(
            hex(&TraceMarkers { partitions: asked(), sessions: sessions() }),
            "01T0201010406"
        );
        let call = ReadHistories { coordinators: asked(), sessions: sessions() };
        assert_eq!(hex(&call), "01T0201010406");
        let (producer_ids, elected) = (vec![2], vec![ID]);
        let call =
            SurveyCoordinators { coordinators: asked(), producer_ids, elected, aborts: false };
        assert_eq!(hex(&call), "01T0201010401T0200");
        let marker = PlannedMarker { ending: ENDING, first_offset: 4, coordinator_epoch: 5 };
        assert_eq!(hex(&AppendMarkers(vec![(ID, vec![marker])])), "01T020104060100080a");
        let undelivered = Undelivered { ending: ENDING, partitions: vec![ID] };
        assert_eq!(hex(&RetireIds(vec![(ID, vec![undelivered])])), "01T02010406010001T02");
    }

    #[test]
    fn the_responses_keep_their_bytes() {
        let open = OpenTransaction {
            session: SESSION,
            first_offset: 4,
            last_timestamp: 5,
            coordinator_epoch: 6,
        };
        assert_eq!(hex(&OpenTransactions { end: 7, open: vec![open] }), "0e010406080a0c");
        let unfinished = Unfinished {
            transactional_id: "x".to_owned(),
            session: SESSION,
            is_ongoing: true,
            partitions: vec![ID],
        };
        let survey = CoordinatorSurvey { owned: vec![2], unfinished: vec![unfinished] };
        assert_eq!(hex(&survey), "010401017804060101T02");
        let marker = Traced {
            is_commit: true,
            bumps_epoch: false,
            has_records: true,
            timestamp: 4,
            clocks: (5, 6),
        };
        assert_eq!(hex(&Trace { markers: vec![marker], is_complete: false }), "01010001080a0c00");
        let logged = Logged {
            partitions: vec![ID],
            is_commit: Some(false),
            has_own_epoch: true,
            start_ms: 4,
            decided_ms: 5,
            completed_ms: Some(6),
        };
        let history = History {
            transactional_id: "x".to_owned(),
            transactions: [logged].into(),
            has_start: true,
            may_lack_tail: false,
            last_epoch: 7,
        };
        assert_eq!(hex(&history), "01780101T02010001080a010c01000e");
    }
}
