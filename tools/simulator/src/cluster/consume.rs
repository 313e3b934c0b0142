//! Consumers that follow leader changes.

use super::client::Client;
use super::features::Feature;
use super::fetched::{RecordReader, list_log_start, observe_log_start, resume_at};
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition, retention};
use crate::shared::{RETRY_PAUSE, text, topic_name};
use checker::{Assignment, Observation, OpId, OpKind, Outcome};
use protocol::ErrorCode;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{BrokerId, FetchRequest, FetchResponse};
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep};
use std::collections::BTreeMap;
use std::rc::Rc;

const FETCH_BYTES_MAX: i32 = 1 << 20;

/// Reads everything until the run is quiet.
pub async fn consume(cluster: Rc<Cluster>) {
    let mut reader = Reader::new(&cluster);
    reader.client = Client::for_records(&cluster);
    if cluster.plan.racks && cluster.below(2) == 0 {
        reader.rack = format!("r{}", cluster.below(3));
    }
    while !cluster.quiet.get() {
        let partitions = cluster.partitions.borrow().clone();
        for at in partitions {
            reader.poll(&at).await;
        }
    }
}

/// Reads all partitions from their beginning, one at a time.
pub struct Reader {
    pub client: Client,
    process: u32,
    pub next: BTreeMap<TopicPartition, i64>,
    rack: String,
    /// The preferred read replicas that leaders have returned.
    preferred: BTreeMap<TopicPartition, usize>,
    /// The log start offset last reported, by partition, node and incarnation of the node.
    starts: BTreeMap<(TopicPartition, usize, usize), i64>,
    pub fetched: RecordReader,
    /// From when on fetches ask for [`FETCH_BYTES_MAX`] instead of a small random size, and the
    /// remaining partitions are read at once.
    pub full_fetches_from: Option<Instant>,
}

impl Reader {
    pub fn new(cluster: &Rc<Cluster>) -> Reader {
        let process = cluster.process();
        Reader {
            client: Client::new(cluster),
            process,
            next: BTreeMap::new(),
            rack: String::new(),
            preferred: BTreeMap::new(),
            starts: BTreeMap::new(),
            fetched: RecordReader::default(),
            full_fetches_from: None,
        }
    }

    pub fn process(&self) -> u32 {
        self.process
    }

    /// The next offset to read in each partition that was polled.
    pub fn positions(&self) -> &BTreeMap<TopicPartition, i64> {
        &self.next
    }

    pub async fn read_to_the_end(&mut self) {
        let cluster = self.client.cluster.clone();
        let (partitions, mut others) = (cluster.partitions.borrow().clone(), Vec::new());
        for at in partitions {
            if self.full_fetches_from.is_none_or(|from| Instant::now() < from) {
                self.read_partition(&at).await;
                continue;
            }
            // One connection carries only 2 MB/s with the smallest window on the slowest network.
            let (process, full_fetches_from) = (self.process, self.full_fetches_from);
            let mut reader = Reader { process, full_fetches_from, ..Reader::new(&cluster) };
            others.push(spawn(Class::Latency, async move {
                reader.read_partition(&at).await;
                reader.next
            }));
        }
        for positions in others {
            self.next.extend(positions.await);
        }
    }

    async fn read_partition(&mut self, at: &TopicPartition) {
        if self.client.cluster.may_be_trimmed(at) {
            while self.earliest(at).await.is_none() {
                self.client.forget_leaders();
                sleep(RETRY_PAUSE).await;
            }
        }
        while self.poll(at).await.is_none_or(|end| end != self.next[at]) {}
    }

    /// Reads one partition from one of its replicas, until the end or the first failure.
    pub async fn read_replica(&mut self, at: &TopicPartition, node: usize) {
        loop {
            self.preferred.insert(at.clone(), node);
            if self.poll(at).await.is_none_or(|end| end <= self.next[at]) {
                return;
            }
        }
    }

    /// The offsets and values of the first records from `offset` on; none if a few polls find none.
    pub async fn read_at(&mut self, at: &TopicPartition, offset: i64) -> Vec<(i64, u64)> {
        // After a seek, this is a new consumer in the history.
        self.process = self.client.cluster.process();
        self.next.insert(at.clone(), offset);
        self.fetched.records.clear();
        for _ in 0..3 {
            if self.poll(at).await.is_some_and(|end| end <= self.next[at])
                || !self.fetched.records.is_empty()
            {
                break;
            }
        }
        std::mem::take(&mut self.fetched.records)
    }

    /// Fetches once from the leader or preferred replica. On success, returns the offset up to which
    /// the partition can be read.
    async fn poll(&mut self, at: &TopicPartition) -> Option<i64> {
        let cluster = self.client.cluster.clone();
        let leader = self.client.leader(at).await;
        let preferred = self.preferred.get(at).copied();
        let target = preferred.unwrap_or(leader);
        self.client.ports.select(at, target);
        let offset = *self.next.entry(at.clone()).or_default();
        let epoch = self.client.epochs.get(at).copied().unwrap_or(-1);
        // Only a single node is certain to know the epoch that Metadata has reported.
        let is_stale = cluster.plan.is_standalone() && epoch > 0 && cluster.below(20) == 0;
        let bytes_max = match self.full_fetches_from {
            Some(from) if Instant::now() >= from => FETCH_BYTES_MAX,
            _ => 1 + cluster.below(100_000) as i32,
        };
        let requested = FetchPartition::default()
            .with_partition(at.1)
            .with_current_leader_epoch(epoch - i32::from(is_stale))
            .with_fetch_offset(offset)
            .with_log_start_offset(-1)
            .with_partition_max_bytes(bytes_max);
        let topic =
            FetchTopic::default().with_topic(topic_name(&at.0)).with_partitions(vec![requested]);
        let read_committed = cluster.has(Feature::Transactions);
        let request = FetchRequest::default()
            .with_isolation_level(read_committed.into())
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(100)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES_MAX)
            .with_session_epoch(-1)
            .with_rack_id(text(&self.rack))
            .with_topics(vec![topic]);
        let op = cluster.begin(self.process, OpKind::Poll);
        cluster.history.borrow_mut().polled_as(op, Assignment::Assigned, false);
        let (incarnation, deleted) = (cluster.incarnation(target), cluster.deletion(at).done);
        let response = self.client.send_request(target, &request).await;
        // A node that stops while the fetch waits for memory responds as to a throttled fetch (KIP-219).
        let is_throttled = |it: &FetchResponse| it.responses.is_empty() && it.throttle_time_ms > 0;
        let response = response.as_ref().ok().filter(|it| !is_throttled(it));
        let Some(response) = response.map(|it| &it.responses[0].partitions[0]) else {
            cluster.end(op, Outcome::Info);
            self.preferred.remove(at);
            self.client.forget_leaders();
            sleep(RETRY_PAUSE).await;
            return None;
        };
        let error = ErrorCode::from_code(response.error_code);
        if is_stale
            && !error.is_some_and(|it| it == ErrorCode::FencedLeaderEpoch || it.is_retriable())
        {
            cluster.violation(format!("a fetch of {at:?} with an old epoch got {error:?}"));
        }
        if response.error_code != 0 {
            cluster.end(op, Outcome::Fail);
            match self.preferred.remove(at) {
                // The follower may be lagging, so go back to the leader. Lag is no excuse for
                // reporting records as corrupt that another replica has.
                Some(_) if error != Some(ErrorCode::CorruptMessage) => {
                    cluster.mark("a fetch from a follower was rejected");
                }
                Some(_) | None => self.handle_error(at, offset, response.error_code).await,
            }
            sleep(RETRY_PAUSE).await;
            return None;
        }
        if incarnation == cluster.incarnation(target) {
            self.check_log_start_monotonic(at, target, incarnation, response.log_start_offset);
        }
        self.check_offsets(op, at, response, deleted);
        self.fetched.take(&cluster, op, at, response, self.next.entry(at.clone()).or_default());
        cluster.end(op, Outcome::Ok);
        if preferred.is_some() {
            cluster.mark("records were read from a follower");
        }
        if let Some(replica) = self.client.ports.learn(at, response.preferred_read_replica.0) {
            self.preferred.insert(at.clone(), replica);
        }
        Some(if read_committed { response.last_stable_offset } else { response.high_watermark })
    }

    /// Checks the offsets of a fetch that was sent after the deletion up to `deleted` was confirmed.
    pub fn check_offsets(
        &self,
        op: OpId,
        at: &TopicPartition,
        response: &PartitionData,
        deleted: i64,
    ) {
        let (cluster, offset) = (&self.client.cluster, response.high_watermark);
        self.check_log_start_allowed(at, response.log_start_offset);
        // Among several nodes, a follower or a deposed leader may report older offsets.
        if cluster.plan.is_standalone() {
            let partition = cluster.partition_id(at);
            cluster
                .history
                .borrow_mut()
                .observe(op, Observation::HighWatermark { partition, offset });
            observe_log_start(cluster, op, at, response.log_start_offset, deleted);
        }
        let known = cluster.ends.borrow().get(at).copied().unwrap_or(0);
        cluster.ends.borrow_mut().insert(at.clone(), known.max(offset));
    }

    /// Checks the error of a fetch from the leader, and resets a position that is out of range.
    pub async fn handle_error(&mut self, at: &TopicPartition, offset: i64, code: i16) {
        let cluster = self.client.cluster.clone();
        self.client.forget_leaders();
        match ErrorCode::from_code(code) {
            Some(ErrorCode::OffsetOutOfRange) if cluster.may_be_trimmed(at) => {
                self.reset_position(at, offset).await;
            }
            Some(ErrorCode::CorruptMessage) if cluster.may_be_corrupt(at) => {
                cluster.mark("a fetch of corrupt records was rejected");
            }
            Some(ErrorCode::CorruptMessage) if super::tiered::may_corrupt(&cluster, at) => {
                cluster.mark("a corrupt response of the object store was detected");
            }
            Some(ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch) => {
                cluster.mark("a fetch with a different leader epoch was rejected");
            }
            Some(error)
                if error.is_retriable()
                    && error != ErrorCode::OffsetOutOfRange
                    && error != ErrorCode::CorruptMessage => {}
            error => {
                let what = format!("fetch of {at:?} from {offset} failed with {error:?}");
                cluster.violation(what);
            }
        }
    }

    /// `next` was out of range: resumes at the log start offset, which must be greater.
    async fn reset_position(&mut self, at: &TopicPartition, next: i64) {
        let Some(start) = self.earliest(at).await else { return };
        self.next.insert(at.clone(), resume_at(&self.client.cluster, at, start, next));
    }

    /// The log start offset, which only the leader reports.
    async fn earliest(&mut self, at: &TopicPartition) -> Option<i64> {
        // Finding the leader updates the epoch.
        self.client.leader(at).await;
        let epoch = self.client.epochs.get(at).copied().unwrap_or(-1);
        let start = list_log_start(&mut self.client, self.process, at, epoch).await.ok()??;
        self.check_log_start_allowed(at, start);
        Some(start)
    }

    /// Checks that a node's log start offset never decreases within one incarnation. Followers and
    /// restarted former leaders also serve fetches and, as in Kafka, learn the log start offset
    /// late, so offsets are not compared across nodes or restarts.
    fn check_log_start_monotonic(
        &mut self,
        at: &TopicPartition,
        node: usize,
        incarnation: usize,
        start: i64,
    ) {
        let reported = self.starts.entry((at.clone(), node, incarnation)).or_insert(start);
        if start < *reported {
            let text = format!("{at:?} began at {reported} on node {node}, and now at {start}");
            self.client.cluster.violation(text);
        }
        *reported = start.max(*reported);
    }

    /// Checks that the log start offset does not exceed what DeleteRecords or retention allows.
    fn check_log_start_allowed(&self, at: &TopicPartition, start: i64) {
        let cluster = &self.client.cluster;
        let most = cluster.deletion(at).requested;
        let is_retained = TopicKind::of(&at.0) == TopicKind::Retained;
        if start > most && is_retained {
            cluster.mark("retention moved a log start offset");
            let ledger = cluster.ledger.borrow();
            if !ledger.get(at).is_some_and(|log| retention::allows(&cluster.plan, log, start)) {
                cluster.violation(format!("retention deleted too much: {at:?} begins at {start}"));
            }
        } else if start > most {
            let text = format!("{at:?} begins at {start}, but deletion was requested up to {most}");
            cluster.violation(text);
        }
    }
}
