//! Tests of claims on one shard.

use metadata::PartitionId;
use protocol::claim::ClaimAction::{Keep, Release, Seize, Take, Wait};
use protocol::claim::ClaimStatus::{Busy, Free, Held, Pending};
use record::{BatchBuilder, ProducerFields};

use super::*;
use crate::acks::append_part::{AppendPart, Origin};
use crate::fixture::{Bench, TOPIC, on_a_shard};

const PARTITION: PartitionId = PartitionId { topic: TOPIC, index: 0 };
/// No test outlasts it.
const HOUR_MS: i32 = 3_600_000;

/// A producer whose connection has the number of its id.
#[derive(Clone, Copy)]
struct Writer<'a> {
    bench: &'a Bench,
    producer_id: i64,
    producer_epoch: i16,
}

#[derive(Clone, Copy, PartialEq)]
enum Condition {
    None,
    Offset(i64),
    Claimed(i64),
}

impl<'a> Writer<'a> {
    fn new(bench: &'a Bench, producer_id: i64) -> Writer<'a> {
        Writer { bench, producer_id, producer_epoch: 0 }
    }

    fn request(self, action: ClaimAction, version: u64) -> ClaimRequest {
        ClaimRequest {
            topic_id: protocol::Uuid::from_bytes(TOPIC.0),
            partition: 0,
            action,
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            version,
            timeout_ms: HOUR_MS,
        }
    }

    async fn ask(self, action: ClaimAction, version: u64) -> ClaimResponse {
        let requests = [(PARTITION, self.request(action, version))];
        let wait = Duration::from_secs(60);
        let served = self.bench.shard.claims.serve(&requests, self.producer_id as u64, wait);
        self.bench.run_with(served).await.remove(0).unwrap()
    }

    /// Asks for the current version first, as a client does.
    async fn claim(self, action: ClaimAction) -> ClaimResponse {
        let version = self.ask(Wait, 0).await.version;
        self.ask(action, version).await
    }

    fn disconnect(self) {
        self.bench.shard.claims.state.holders.record_close(self.producer_id as u64);
    }

    /// Appends one record, and does not wait for its commit.
    async fn append(self, base_sequence: i32, condition: Condition) -> Result<i64, AppendError> {
        let Writer { producer_id, producer_epoch, .. } = self;
        let fields = ProducerFields { producer_id, producer_epoch, base_sequence };
        let mut batch = BatchBuilder::new().producer(fields);
        batch.push(1_000, None, None, &[]).unwrap();
        let mut records = batch.finish().unwrap().to_vec();
        if let Condition::Offset(offset) | Condition::Claimed(offset) = condition {
            record::layout::set_expected_offset(&mut records, offset);
        }
        if let Condition::Claimed(_) = condition {
            record::layout::set_claimed(&mut records);
        }

        let part =
            AppendPart { slot: 0, partition: PARTITION, records: records.into(), missing: None };
        let origin = Origin::Client { api_version: 9, all: true, sender: crate::Sender::NODE };
        let response = self.bench.shard.appender.append(vec![part], origin, None).await.remove(0).1;
        response.map(|it| it.base_offset.0).map_err(|it| it.error)
    }

    async fn is_fenced(self, base_sequence: i32, condition: Condition) -> bool {
        matches!(self.append(base_sequence, condition).await, Err(AppendError::Claimed))
    }
}

#[test]
fn a_claim_returns_the_end_after_the_uncommitted_batches_and_fences_their_writer() {
    on_a_shard(|bench| async move {
        bench.set_conditional_append("allowed").await;
        let [primary, standby, plain] = [1, 2, 3].map(|id| Writer::new(&bench, id));
        assert_eq!(primary.append(0, Condition::Offset(0)).await.unwrap(), 0);

        let requests = [(PARTITION, standby.request(Take, 0))];
        let first = bench.shard.claims.serve_now(&requests, 2).await.remove(0).unwrap();
        assert_eq!(first.status, Pending);
        assert!(primary.is_fenced(1, Condition::Offset(1)).await, "also before the commit");

        let granted = standby.ask(Take, 0).await;
        assert_eq!((granted.status, granted.end_offset), (Held, 1));
        assert_eq!(primary.append(0, Condition::Offset(0)).await.unwrap(), 0, "a retry");
        let rejected = plain.append(0, Condition::None).await.unwrap_err();
        assert!(matches!(rejected, AppendError::InvalidRecord { .. }), "{rejected:?}");
        assert_eq!(standby.append(0, Condition::Claimed(1)).await.unwrap(), 1);
    });
}

#[test]
fn a_standby_takes_the_claim_only_after_a_release_or_a_disconnection() {
    on_a_shard(|bench| async move {
        bench.set_conditional_append("required").await;
        let [first, second] = [1, 2].map(|id| Writer::new(&bench, id));
        assert_eq!(first.claim(Take).await.status, Held);
        assert_eq!(second.claim(Take).await.status, Busy);
        assert_eq!(second.ask(Release, 0).await.status, Busy, "only the holder releases");

        assert_eq!(first.ask(Release, 0).await.status, Free);
        assert_eq!(second.claim(Take).await.status, Held);

        second.disconnect();
        assert_eq!(first.ask(Wait, 0).await.status, Free);
        assert_eq!(second.ask(Keep, 0).await.status, Held, "no writer has taken it");
        assert_eq!(first.claim(Take).await.status, Busy);

        second.disconnect();
        assert_eq!(first.claim(Take).await.status, Held);
        assert_eq!(second.ask(Keep, 0).await.status, Busy);
    });
}

#[test]
fn a_delayed_request_or_batch_of_a_former_holder_changes_nothing() {
    on_a_shard(|bench| async move {
        bench.set_conditional_append("required").await;
        let [first, second] = [1, 2].map(|id| Writer::new(&bench, id));
        assert_eq!(first.ask(Seize, 0).await.status, Held);
        assert_eq!(second.claim(Seize).await.status, Held);
        assert_eq!(first.ask(Seize, 0).await.status, Busy);

        assert_eq!(second.ask(Release, 0).await.status, Free);
        assert!(
            first.is_fenced(0, Condition::Claimed(0)).await,
            "although the log still ends at 0"
        );

        let again = Writer { producer_epoch: 1, ..first };
        assert_eq!(again.claim(Take).await.status, Held);
        assert!(first.is_fenced(0, Condition::Claimed(0)).await);
        assert_eq!(first.ask(Release, 0).await.status, Busy);
        assert_eq!(again.append(0, Condition::Claimed(0)).await.unwrap(), 0);
    });
}

#[test]
fn only_a_new_writer_at_the_right_offset_ends_the_claim_of_an_absent_holder() {
    on_a_shard(|bench| async move {
        bench.set_conditional_append("required").await;
        let [earlier, holder, new] = [1, 2, 3].map(|id| Writer::new(&bench, id));
        assert_eq!(earlier.append(0, Condition::Offset(0)).await.unwrap(), 0);
        assert_eq!(holder.claim(Take).await.status, Held);
        assert!(new.is_fenced(0, Condition::Offset(1)).await);

        holder.disconnect();
        assert!(earlier.is_fenced(1, Condition::Offset(1)).await);
        assert!(new.is_fenced(0, Condition::Offset(7)).await);
        assert!(new.append(0, Condition::None).await.is_err());
        assert_eq!(new.append(0, Condition::Offset(1)).await.unwrap(), 1);
        assert_eq!(holder.ask(Keep, 0).await.status, Free);
    });
}

#[test]
fn a_claim_needs_the_topic_config_and_is_stored_although_the_log_is_empty() {
    on_a_shard(|bench| async move {
        let writer = Writer::new(&bench, 1);
        let requests = [(PARTITION, writer.request(Take, 0))];
        let rejected = bench.shard.claims.serve_now(&requests, 1).await.remove(0);
        assert!(matches!(rejected, Err(ClaimError::NotConditional)));

        bench.set_conditional_append("allowed").await;
        assert_eq!(writer.claim(Take).await.status, Held);
        let partition = bench.shard.partitions.get(PARTITION).unwrap();
        assert!(partition.is_checkpointed());

        // A copy brings the claim even if the replica has passed the copy's end.
        let snapshot = partition.state().producers().snapshot(0);
        let mut copy = partition::PartitionState::new(
            PARTITION,
            partition.state().group(),
            partition.state().config().clone(),
            partition::StoredLog { end: 5, ..Default::default() },
        );
        copy.adopt_producers(0, bench.shard.producers.restore(&snapshot).unwrap());
        assert_eq!(copy.claim().latest(), partition.state().claim().latest());
        assert_eq!(copy.reset_to(9).claim().latest(), copy.claim().latest());
    });
}

#[test]
fn a_plain_producer_continues_once_the_holder_is_gone() {
    on_a_shard(|bench| async move {
        bench.set_conditional_append("allowed").await;
        let [plain, holder] = [1, 2].map(|id| Writer::new(&bench, id));
        assert_eq!(plain.append(0, Condition::None).await.unwrap(), 0);
        assert_eq!(holder.claim(Take).await.status, Held);

        holder.disconnect();
        assert_eq!(plain.append(1, Condition::None).await.unwrap(), 1);
    });
}
