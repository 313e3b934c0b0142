//! A share partition on the shard that leads its partition, for one leader epoch.
//!
//! The first fetch creates it, and its task (`persistence.rs`) loads, stores and finally removes it.
//! Every change of the state machine goes through [`Hosted::update`], which wakes that task and the
//! waiting fetches.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use config::ShareGroupConfig;
use limiter::{Holding, Requester};
use metadata::PartitionId;
use replica::{FetchSignal, ReadError};
use runtime::sync::{Notify, Semaphore};
use runtime::task::{self, Class};
use runtime::time::{Instant, timeout};
use share_coordinator::{PartitionSettings, SharePartition, ShareState};

use crate::{ShareGroupError, ShareShard, persistence};

/// The assumed size of a record until some have been read.
const RECORD_BYTES_INITIAL: usize = 1024;

pub(crate) struct Hosted {
    pub shard: Rc<ShareShard>,
    pub group_id: Arc<str>,
    pub id: PartitionId,
    pub leader_epoch: i32,
    /// Notified when there is something to store.
    pub changed: Notify,
    /// Serializes reads, so that concurrent fetches do not read the same batches.
    pub read_lock: Semaphore,
    /// The average size of the records in the last read.
    pub record_bytes: Cell<usize>,
    pub is_writing_dead_letters: Cell<bool>,
    /// The fetches that wait for acquirable records. A signal ends with its fetch's wait.
    waiting: RefCell<Vec<Weak<FetchSignal>>>,
    /// `None` while loading.
    machine: RefCell<Option<SharePartition>>,
    closed: Cell<Option<ShareGroupError>>,
    /// Counts the changes and the requests for validation.
    revision: Cell<u64>,
    stored_revision: Cell<u64>,
    /// Nothing is acquired until this revision is stored.
    validating_revision: Cell<u64>,
    stored: Notify,
    /// Identifies the last event that may have made records acquirable; unique on the shard.
    last_wake: Cell<u64>,
    last_used: Cell<Instant>,
    _holding: Holding,
}

impl Hosted {
    /// The share partition of the current leader epoch, if there is one.
    pub fn find(
        shard: &ShareShard,
        group_id: &Arc<str>,
        id: PartitionId,
    ) -> Result<Option<Rc<Hosted>>, ShareGroupError> {
        let leader_epoch = shard.led(id)?.state().leader_epoch();
        let hosted = shard.hosted.borrow().get(&(id, group_id.clone())).and_then(Weak::upgrade);
        let Some(hosted) = hosted else { return Ok(None) };
        if hosted.leader_epoch != leader_epoch {
            hosted.remove(ReadError::NotLeader.into());
            return Ok(None);
        }
        hosted.last_used.set(Instant::now());
        hosted.closed.get().map_or(Ok(Some(hosted)), Err)
    }

    /// Like [`Hosted::find`], but starts to load a share partition that is missing.
    pub fn open(
        shard: &Rc<ShareShard>,
        group_id: &Arc<str>,
        id: PartitionId,
    ) -> Result<Rc<Hosted>, ShareGroupError> {
        if let Some(hosted) = Hosted::find(shard, group_id, id)? {
            return Ok(hosted);
        }
        let mut all = shard.hosted.borrow_mut();
        // The members of a group share it, so it counts for no client.
        let holder = || Requester::default().holder_of(group_id);
        let pool = &shard.context.node.pools.share_partitions;
        if !pool.admits(1, holder) {
            return Err(ShareGroupError::TooManyPartitions);
        }
        let hosted = Rc::new(Hosted {
            shard: shard.clone(),
            group_id: group_id.clone(),
            id,
            leader_epoch: shard.led(id)?.state().leader_epoch(),
            changed: Notify::new(),
            read_lock: Semaphore::new(1),
            record_bytes: Cell::new(RECORD_BYTES_INITIAL),
            is_writing_dead_letters: Cell::default(),
            waiting: RefCell::default(),
            machine: RefCell::default(),
            closed: Cell::default(),
            revision: Cell::default(),
            stored_revision: Cell::default(),
            validating_revision: Cell::default(),
            stored: Notify::new(),
            last_wake: Cell::new(shard.next_wake()),
            last_used: Cell::new(Instant::now()),
            _holding: pool.hold(1, holder()),
        });
        all.insert((id, group_id.clone()), Rc::downgrade(&hosted));
        shard.context.metrics.share_partitions.set(all.len() as u64);
        task::spawn(Class::Latency, persistence::run(hosted.clone())).detach();
        Ok(hosted)
    }

    pub fn config(&self) -> Rc<ShareGroupConfig> {
        self.shard.group_config(&self.group_id)
    }

    pub fn finish_load(&self, state: &ShareState) {
        self.machine.replace(Some(SharePartition::new(state, settings(&self.config()))));
        self.wake_fetches();
    }

    /// Runs `change` on the state machine with the current time, after expiring locks. `None` while
    /// the share partition is loading, or once it is closed.
    pub fn update<T>(&self, change: impl FnOnce(&mut SharePartition, i64) -> T) -> Option<T> {
        let mut machine = self.machine.borrow_mut();
        let machine = machine.as_mut().filter(|_| self.closed.get().is_none())?;
        let (version, now_ms) = (machine.version(), self.shard.now_ms());
        machine.settings = settings(&self.config());
        self.shard.context.metrics.share_locks_expired.add(machine.expire_locks(now_ms));
        let result = change(machine, now_ms);
        if machine.version() != version {
            self.request_write();
            self.wake_fetches();
        }
        Some(result)
    }

    /// Pauses acquisition until a write shows that the offsets have not been reset. A reset needs an
    /// empty group, so every member that could see obsolete state has a new session.
    pub fn validate(&self) {
        if self.machine.borrow().is_some() {
            self.request_write();
            self.validating_revision.set(self.revision.get());
        }
    }

    pub fn is_validating(&self) -> bool {
        self.stored_revision.get() < self.validating_revision.get()
    }

    /// The current revision, if it is not stored yet.
    pub fn unstored_revision(&self) -> Option<u64> {
        Some(self.revision.get()).filter(|revision| *revision > self.stored_revision.get())
    }

    pub fn mark_stored(&self, revision: u64) {
        let was_validating = self.is_validating();
        self.stored_revision.set(revision);
        self.stored.notify_waiters();
        if was_validating {
            self.wake_fetches();
        }
    }

    /// Waits until `revision` is stored, for at most the write timeout.
    pub async fn wait_stored(&self, revision: u64) -> Result<(), ShareGroupError> {
        let stored = async {
            while self.stored_revision.get() < revision {
                self.closed.get().map_or(Ok(()), Err)?;
                self.stored.notified().await;
            }
            Ok(())
        };
        let limit = Duration::from_millis(self.shard.config.write_timeout_ms);
        timeout(limit, stored).await.unwrap_or(Err(ShareGroupError::CoordinatorNotAvailable))
    }

    /// Whether this shard still leads the partition in this epoch, and has not closed it.
    pub fn is_current(&self) -> bool {
        let partition = self.shard.led(self.id);
        self.closed.get().is_none()
            && partition.is_ok_and(|it| it.state().leader_epoch() == self.leader_epoch)
    }

    pub fn last_wake(&self) -> u64 {
        self.last_wake.get()
    }

    /// How long no request has used or waited for the share partition.
    pub fn idle_time(&self) -> Duration {
        if self.waiting.borrow().iter().any(|signal| signal.strong_count() > 0) {
            return Duration::ZERO;
        }
        self.last_used.get().elapsed()
    }

    /// Fires `signal` at the next event that may make records acquirable.
    pub fn wait_for_change(&self, signal: &Rc<FetchSignal>) {
        let mut waiting = self.waiting.borrow_mut();
        // Only before it would grow, and with room for as many again, so that the cost is constant.
        if waiting.len() == waiting.capacity() {
            waiting.retain(|signal| signal.strong_count() > 0);
            let live = waiting.len();
            waiting.reserve(live);
        }
        waiting.push(Rc::downgrade(signal));
    }

    /// Fails the waiting and all later requests with `error`.
    pub fn close(&self, error: ShareGroupError) {
        self.closed.set(self.closed.get().or(Some(error)));
        self.stored.notify_waiters();
        self.changed.notify_one();
        self.wake_fetches();
    }

    /// Closes the share partition, and lets the next fetch load it again.
    pub fn remove(&self, error: ShareGroupError) {
        self.close(error);
        let (mut all, key) = (self.shard.hosted.borrow_mut(), (self.id, self.group_id.clone()));
        if all.get(&key).is_some_and(|hosted| std::ptr::eq(hosted.as_ptr(), self)) {
            all.remove(&key);
            self.shard.context.metrics.share_partitions.set(all.len() as u64);
        }
    }

    fn request_write(&self) {
        self.revision.set(self.revision.get() + 1);
        self.changed.notify_one();
    }

    fn wake_fetches(&self) {
        self.last_wake.set(self.shard.next_wake());
        for signal in self.waiting.take().iter().filter_map(Weak::upgrade) {
            signal.note_change(self.id);
        }
    }
}

fn settings(config: &ShareGroupConfig) -> PartitionSettings {
    PartitionSettings {
        lock_duration_ms: config.lock_duration_ms.into(),
        delivery_count_limit: config.delivery_count_limit,
        record_locks_max: config.record_locks_max,
        is_renew_enabled: config.is_renew_enabled,
        has_dead_letter_topic: config.dead_letters.is_some(),
    }
}
