//! Consumers with manual assignment, with and without fetch sessions.
//!
//! The run tracks which records may be deleted (DeleteRecords, retention) or corrupt
//! ([`crate::shared::RunState::corrupted`]). Otherwise, anything but the next record is an anomaly.

use crate::run::{NodeClient, Run};
use crate::shared::RETRY_PAUSE;
use crate::workload::{
    FetchSession, Positions, RecordReader, Requester, list_log_start, observe_log_start, resume_at,
};
use checker::{Assignment, Observation, OpKind, Outcome};
use protocol::ErrorCode;
use protocol::messages::FetchRequest;
use runtime::time::sleep;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Reads partitions from given positions.
pub struct Consumer {
    run: Rc<Run>,
    pub process: u32,
    assignment: Assignment,
    client: NodeClient,
    pub next: Positions,
    with_session: bool,
    session: FetchSession,
    /// The last high watermarks received.
    pub ends: Positions,
    /// The largest leader epoch seen in a batch.
    epochs: BTreeMap<(String, i32), i32>,
    fetched: RecordReader,
}

/// Reads everything until the run is quiet.
pub async fn consume(run: Rc<Run>) {
    let next = run.partitions().into_iter().map(|at| (at, 0)).collect();
    let mut consumer = Consumer::new(run.clone(), next, Assignment::Assigned).await;
    while !run.quiet.get() {
        for at in run.partitions() {
            consumer.next.entry(at).or_insert(0);
        }
        consumer.poll().await;
    }
}

impl Consumer {
    pub async fn new(run: Rc<Run>, next: Positions, assignment: Assignment) -> Consumer {
        Consumer {
            process: run.process(),
            client: NodeClient::connect(&run).await,
            with_session: run.below(2) == 0,
            run,
            assignment,
            next,
            session: FetchSession::default(),
            ends: Positions::new(),
            epochs: BTreeMap::new(),
            fetched: RecordReader::default(),
        }
    }

    /// Fetches once; returns whether the fetch got a response without a top-level error.
    pub async fn poll(&mut self) -> bool {
        let stale = self.stale_epoch();
        let request = self.request(&stale);
        let deleted = self.run.deletions.borrow().clone();
        let op = self.run.begin(self.process, OpKind::Poll);
        let rebalanced = self.assignment == Assignment::Subscribed;
        self.run.history.borrow_mut().polled_as(op, self.assignment, rebalanced);
        let Ok(response) = self.client.connection.call(&request).await else {
            self.run.end(op, Outcome::Info);
            self.forget_session();
            self.client.reset(true).await;
            return false;
        };
        if response.error_code != 0 {
            self.run.end(op, Outcome::Fail);
            self.run.mark("a fetch session was lost");
            self.forget_session();
            return false;
        }
        self.session.advance(&response);
        if response.session_id != 0 {
            self.run.mark("a fetch session was used");
        }
        let mut pause = false;
        for topic in response.responses {
            for found in topic.partitions {
                let at = (topic.topic.to_string(), found.partition_index);
                if stale.as_ref().is_some_and(|(of, _)| *of == at) {
                    self.fenced(&at, found.error_code);
                    pause = true;
                    continue;
                }
                if found.error_code != 0 {
                    pause = true;
                    self.handle_error(&at, found.error_code).await;
                    continue;
                }
                let partition = self.run.partition_id(&at);
                let observed =
                    Observation::HighWatermark { partition, offset: found.high_watermark };
                self.run.history.borrow_mut().observe(op, observed);
                let deleted = deleted.get(&at).map_or(0, |deletion| deletion.done);
                observe_log_start(&self.run, op, &at, found.log_start_offset, deleted);
                self.check_log_start_allowed(&at, found.log_start_offset);
                self.ends.insert(at.clone(), found.high_watermark);
                self.run.ends.borrow_mut().insert(at.clone(), found.high_watermark);
                if let Some(next) = self.next.get_mut(&at) {
                    self.fetched.take(&self.run, op, &at, &found, next);
                    let epoch = self.epochs.entry(at).or_default();
                    *epoch = self.fetched.leader_epoch.max(*epoch);
                }
            }
        }
        self.run.end(op, Outcome::Ok);
        if pause {
            self.forget_session();
            sleep(RETRY_PAUSE).await;
        }
        true
    }

    fn forget_session(&mut self) {
        self.session = FetchSession::default();
    }

    async fn handle_error(&mut self, at: &(String, i32), code: i16) {
        let error = ErrorCode::from_code(code);
        let next = self.next.get(at).copied().unwrap_or(0);
        match error {
            Some(ErrorCode::OffsetOutOfRange) => self.reset_position(at, next).await,
            Some(ErrorCode::CorruptMessage) if self.run.may_be_corrupt() => {
                self.run.mark("a fetch of corrupt records was rejected");
            }
            Some(error) if error.is_retriable() && error != ErrorCode::CorruptMessage => {}
            _ => {
                let text = format!("fetch of {at:?} from {next} failed with {error:?}");
                self.run.violation(text);
            }
        }
    }

    /// `next` was out of range: resumes at the log start offset, which must be greater.
    async fn reset_position(&mut self, at: &(String, i32), next: i64) {
        match list_log_start(&mut self.client, self.process, at, -1).await {
            Ok(Some(start)) => {
                self.check_log_start_allowed(at, start);
                self.next.insert(at.clone(), resume_at(&self.run, at, start, next));
            }
            failed => self.client.reset(failed.is_err()).await,
        }
    }

    /// Checks that the log start offset does not exceed what DeleteRecords or retention allows.
    fn check_log_start_allowed(&self, at: &(String, i32), start: i64) {
        let most = self.run.deletion(at).requested;
        if start > most && !self.run.is_retained(at) {
            let text = format!("{at:?} begins at {start}, but deletion was requested up to {most}");
            self.run.violation(text);
        }
    }

    /// Occasionally returns a leader epoch that is definitely stale, for one partition.
    fn stale_epoch(&mut self) -> Option<((String, i32), i32)> {
        if self.run.below(20) > 0 {
            return None;
        }
        let (at, epoch) = self.epochs.iter().find(|(_, epoch)| **epoch > 0)?;
        let stale = (at.clone(), epoch - 1);
        self.forget_session();
        Some(stale)
    }

    fn fenced(&self, at: &(String, i32), code: i16) {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::FencedLeaderEpoch) => self.run.mark("an old leader epoch was fenced"),
            Some(error) if error.is_retriable() => {}
            error => {
                self.run.violation(format!("a fetch of {at:?} with an old epoch got {error:?}"))
            }
        }
    }

    /// Requests all partitions or, with a session, those whose position has changed.
    fn request(&mut self, stale: &Option<((String, i32), i32)>) -> FetchRequest {
        let mut request = self.session.request(&self.next);
        for topic in &mut request.topics {
            for requested in &mut topic.partitions {
                let at = (topic.topic.to_string(), requested.partition);
                requested.current_leader_epoch =
                    stale.as_ref().filter(|(of, _)| *of == at).map_or(-1, |(_, epoch)| *epoch);
                requested.partition_max_bytes = 1 + self.run.below(100_000) as i32;
            }
        }
        if !self.with_session {
            request.session_epoch = -1;
        }
        request.with_max_wait_ms(100).with_max_bytes(1 << 20)
    }

    /// After healing: polls until every position is at its end.
    pub async fn read_to_the_end(&mut self) -> bool {
        for _ in 0..20_000 {
            let at_end = self.next.iter().all(|(at, next)| self.ends.get(at) == Some(next));
            if at_end {
                return true;
            }
            self.poll().await;
        }
        false
    }
}
