//! Keeps this history's claim to the cluster's directory (`metadata::Ownership`), and reports when
//! another history has it.
//!
//! Lives on: the metadata shard of every node with a store. The steward renews the claim at every
//! task interval, before each change of the catalog of topics, and whenever a node starts. So a
//! backup is superseded as soon as the original starts or changes a topic, or an interval later.
//!
//! A clone of a running cluster may still have the newest claim. A starting node therefore announces
//! itself in the directory, and stays on probation for longer than a steward takes to renew. Only a
//! node of the same history learns the new claim.
//!
//! An original that is too late counters the clone's claim with one of the same generation, which
//! stops both. Deletions wait much longer than uploads, so that the clone has done no harm by then.
//! If the store rejects writes, no original can respond, and only an operator ends a probation.
//!
//! A rebuilt metadata quorum may lack the last claims of its lost nodes. Its steward replaces those
//! after a probation of its own, because a copy of one node can be recovered beside the original.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::lost_quorum::may_have_lost_claims;
use cluster::{Change, MetadataWriter};
use context::{ShardContext, Sharded};
use futures_util::future::LocalBoxFuture;
use metadata::{Claim, FormatVersion, Image, MetadataRecord, Ownership, RemoteRecord, Standing};
use replica::Checkpointer;
use runtime::Mutant;
use runtime::sync::Semaphore;
use runtime::time::{Instant, sleep};

use super::deleted_topics::DeletedTopics;
use super::error::CustodyError;
use super::other_history::OtherHistory;
use super::steward::Steward;
use crate::bucket::Bucket;
use crate::store::Store;

/// The bounds of the pause between two checks of the directory.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(200);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// A probation lasts this much longer than two check intervals.
const RENEWAL_TIME: Duration = Duration::from_secs(1);
/// After a probation, deletions wait for this many task intervals, up to the maximum.
const DELETION_DELAY_INTERVALS: u32 = 4;
const DELETION_DELAY_MAX: Duration = Duration::from_secs(if cfg!(simulation) { 5 } else { 120 });
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Begins the name of a starting node's entry among the claims.
const STARTING: &str = "starting-";
const CONFLICT: &str = "store-conflict";
const FAILING: &str = "store-failing";
const SUBJECT: &str = "object store";

/// The progress of this node's probation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Admission {
    Starting,
    Announced(Instant),
    Admitted,
}

/// The probation of a steward after a rebuild of the metadata quorum.
#[derive(Clone, Copy)]
struct Succession {
    /// The last claim that the rebuilt metadata has.
    own: Claim,
    /// The directory's newest claim when the probation began.
    lost: Claim,
    since: Instant,
}

/// One listing of the claims, with the metadata after it.
struct View {
    began: Instant,
    names: Vec<String>,
    ownership: Option<Ownership>,
    standing: Standing,
}

impl View {
    /// Whether the newest claim may be that of a node which a recovery has given up. Several claims
    /// of one generation are those of rival histories.
    fn may_show_lost_claim(&self) -> bool {
        self.standing == Standing::Superseded
            && self.ownership.as_ref().is_some_and(may_have_lost_claims)
            && Claim::newest(&self.names).len() == 1
    }
}

pub(crate) struct Custody {
    shard: ShardContext,
    writer: Rc<MetadataWriter>,
    checkpointer: Rc<Checkpointer>,
    store: Rc<Store>,
    steward: Rc<Steward>,
    topics: Rc<DeletedTopics>,
    pub other: Rc<OtherHistory>,
    one_at_a_time: Semaphore,
    admission: Cell<Admission>,
    /// The cluster's confirmations of the store when a write of this probation first failed.
    blocked_at: Cell<Option<u64>>,
    /// The last claim that this node has written, and when.
    renewed: Cell<Option<(Claim, Instant)>>,
    /// The announcements before that renewal, which stay if the store rejects deletions.
    announcements: RefCell<Vec<String>>,
    /// The identity object was missing since then.
    was_lost: Cell<bool>,
    succession: Cell<Option<Succession>>,
}

impl Custody {
    pub fn new(
        checkpointer: &Rc<Checkpointer>,
        store: &Rc<Store>,
        steward: &Rc<Steward>,
        topics: &Rc<DeletedTopics>,
        other: Rc<OtherHistory>,
    ) -> Custody {
        Custody {
            shard: steward.shard.clone(),
            writer: steward.writer.clone(),
            checkpointer: checkpointer.clone(),
            store: store.clone(),
            steward: steward.clone(),
            topics: topics.clone(),
            other,
            one_at_a_time: Semaphore::new(1),
            admission: Cell::new(Admission::Starting),
            blocked_at: Cell::default(),
            renewed: Cell::default(),
            announcements: RefCell::default(),
            was_lost: Cell::default(),
            succession: Cell::default(),
        }
    }

    pub async fn run_check_loop(&self, bucket: &Bucket) {
        loop {
            // A survivor that kept running has no probation of its own, and may be a clone too.
            if self.is_recovered() {
                self.defer_deletions();
            }
            if self.admission.get() == Admission::Admitted && !self.steward.is_here() {
                self.report(Ok(()));
            } else if self.checkpointer.is_settled() {
                self.report(self.check(bucket).await);
            }
            sleep(self.check_interval()).await;
        }
    }

    fn check_interval(&self) -> Duration {
        let interval = self.shard.node.config.remote.task_interval;
        interval.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
    }

    fn probation(&self) -> Duration {
        2 * self.check_interval() + RENEWAL_TIME
    }

    fn deletion_delay(&self) -> Duration {
        let interval = self.shard.node.config.remote.task_interval;
        interval.saturating_mul(DELETION_DELAY_INTERVALS).min(DELETION_DELAY_MAX)
    }

    /// The delay also covers the time until the next check, in which the claim may be replaced.
    fn defer_deletions(&self) {
        let delay = self.check_interval() + self.deletion_delay();
        for to in self.store.shards() {
            self.store.send_to(to, move |there| there.defer_deletions(delay));
        }
    }

    /// Whether the metadata quorum was rebuilt since the last claim.
    fn is_recovered(&self) -> bool {
        self.image().remote_ownership.as_ref().is_some_and(may_have_lost_claims)
    }

    fn image(&self) -> Arc<Image> {
        self.writer.latest()
    }

    fn has_claims(&self) -> bool {
        self.image().format_version() >= FormatVersion::V7
    }

    async fn check(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        let _lock = self.one_at_a_time.acquire(1).await;
        if self.is_recovered() && self.steward.is_here() {
            self.replace_lost_claim(bucket).await?;
        }
        let view = self.view_as_owner(bucket).await?;
        if self.may_be_backup(bucket, &view).await? {
            self.take_over_unless_older(bucket).await?;
        }
        let confirmations = view.ownership.as_ref().map_or(0, |it| it.confirmations);
        if self.blocked_at.get().is_some_and(|then| then < confirmations) {
            self.admit(Duration::ZERO);
        }
        match self.advance(bucket, view).await {
            Err(CustodyError::Store(error)) if self.admission.get() != Admission::Admitted => {
                self.blocked_at.update(|first| first.or(Some(confirmations)));
                Err(CustodyError::Unwritable(error))
            }
            outcome => outcome,
        }
    }

    /// Takes the next step of the probation, and renews the claim if that is due.
    async fn advance(&self, bucket: &Bucket, view: View) -> Result<(), CustodyError> {
        // Before the first claim, no original would respond.
        let may_be_clone = view.ownership.is_some() && !Mutant::StartNotAnnounced.is_on();
        match self.admission.get() {
            Admission::Starting if may_be_clone => {
                self.admission.set(Admission::Announced(announce(bucket).await?));
                return Ok(());
            }
            Admission::Announced(at) if view.began < at + self.probation() => return Ok(()),
            Admission::Starting | Admission::Announced(_) | Admission::Admitted => {}
        }
        if self.steward.is_here() && self.has_claims() && self.is_renewal_due(&view) {
            self.renew(bucket, view, false).await?;
        }
        self.admit(if may_be_clone { self.deletion_delay() } else { Duration::ZERO });
        Ok(())
    }

    /// Takes the next step towards the directory after a rebuild of the metadata quorum. That is no
    /// takeover: the lost nodes were of this history, so the leaders mark only what does not match.
    async fn replace_lost_claim(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        let view = self.view(bucket).await?;
        let own = view.ownership.as_ref().filter(|_| view.may_show_lost_claim());
        let Some(own) = own.map(|it| it.claim) else { return Ok(()) };
        let newest = Claim::newest(&view.names)[0];
        let Some(Succession { lost, since, .. }) = self.succession.get().filter(|it| it.own == own)
        else {
            let since = announce(bucket).await?;
            self.succession.set(Some(Succession { own, lost: newest, since }));
            if self.admission.get() == Admission::Starting {
                self.admission.set(Admission::Announced(since));
            }
            return Ok(());
        };

        if newest != lost {
            // The owner runs. This copy must not replace it during a later outage either.
            self.change_ownership(|it| it.replaces.retain(|replaced| *replaced != it.claim))
                .await?;
        } else if view.began >= since + self.probation() {
            self.other.succeed_lost_nodes(bucket).await?;
            self.defer_deletions();
            self.renew(bucket, view, true).await?;
            tracing::info!(claim = %lost, "replaced the claim of a lost node to the object store");
        }
        Ok(())
    }

    fn admit(&self, deletion_delay: Duration) {
        self.blocked_at.set(None);
        if self.admission.replace(Admission::Admitted) != Admission::Admitted {
            for to in self.store.shards() {
                self.store.send_to(to, move |there| there.admit(deletion_delay));
            }
        }
    }

    /// Stops the history that has superseded a running owner. Every check repeats this, because a
    /// renewal of that history may overtake the rival claim.
    async fn contest(&self, bucket: &Bucket, view: &View) {
        let newest = Claim::newest(&view.names);
        if let (Admission::Admitted, [only]) = (self.admission.get(), newest.as_slice()) {
            let rival = Claim { generation: only.generation, token: runtime::random::u64() };
            let _ = bucket.add_owner(&rival.to_string()).await;
        }
    }

    fn is_renewal_due(&self, view: &View) -> bool {
        let interval = self.shard.node.config.remote.task_interval;
        let is_recent = |(_, at): (_, Instant)| at.elapsed() < interval.max(RENEWAL_INTERVAL_MIN);
        let seen = self.announcements.borrow();
        view.standing != Standing::Owner
            || self.was_lost.get()
            || !self.renewed.get().is_some_and(is_recent)
            || view.names.iter().any(|name| name.starts_with(STARTING) && !seen.contains(name))
    }

    /// Commits a new claim and writes it. Afterwards no older copy of the metadata is the owner, and
    /// this node has all metadata that was committed before the call.
    pub async fn supersede_backups(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        let _lock = self.one_at_a_time.acquire(1).await;
        if self.admission.get() != Admission::Admitted {
            return Err(CustodyError::NotAdmitted);
        }
        match self.has_claims() {
            true => self.renew(bucket, self.view_as_owner(bucket).await?, false).await,
            false => self.steward.catch_up().await.then_some(()).ok_or(CustodyError::Metadata),
        }
    }

    /// Accepts the store in its present state, at an operator's request. With `force`, the directory
    /// is taken from another history, whose objects are kept.
    pub fn confirm<'a>(
        &'a self,
        bucket: &'a Bucket,
        force: bool,
    ) -> LocalBoxFuture<'a, Result<(), CustodyError>> {
        Box::pin(async move {
            let _lock = self.one_at_a_time.acquire(1).await;
            let view = self.view(bucket).await?;
            let has_identity = bucket.has_identity().await?;
            let is_foreign = match view.standing {
                Standing::Superseded if !self.has_claims() => return Err(CustodyError::Format),
                Standing::Superseded => true,
                _ => has_identity && self.may_be_backup(bucket, &view).await?,
            };
            if is_foreign && !force {
                return Err(CustodyError::Superseded(bucket.layout().0.to_owned()));
            }
            if !has_identity {
                bucket.write_identity().await?;
            }
            if is_foreign {
                self.other.keep(bucket).await?;
            }
            if self.has_claims() {
                let is_owner = !is_foreign && view.standing.permits_changes();
                match self.renew(bucket, view, true).await {
                    // The store may be full, and an owner needs no new claim.
                    Err(CustodyError::Store(_)) if is_owner => {
                        self.change_ownership(|it| it.confirmations += 1).await?;
                    }
                    outcome => outcome?,
                }
            }
            tracing::warn!(
                directory = bucket.layout().0,
                is_foreign,
                "the object store was confirmed"
            );
            self.topics.request_check();
            self.report(Ok(()));
            Ok(())
        })
    }

    async fn change_ownership(&self, change: fn(&mut Ownership)) -> Result<(), CustodyError> {
        let commit = self.writer.change_metadata(move |image| {
            let changed = image.remote_ownership.clone().map(|mut ownership| {
                change(&mut ownership);
                MetadataRecord::Remote(RemoteRecord::Ownership(ownership))
            });
            Change { records: Vec::from_iter(changed), response: () }
        });
        commit.await.or(Err(CustodyError::Metadata))
    }

    /// Fails if the metadata changes or lags, so that a conflict is never a mere delay.
    async fn view(&self, bucket: &Bucket) -> Result<View, CustodyError> {
        let (began, before) = (Instant::now(), self.image().remote_ownership.clone());
        let names = bucket.owners().await?;
        let ownership = self.image().remote_ownership.clone();
        let standing = Standing::of(ownership.as_ref(), &Claim::newest(&names));
        let is_certain = standing.permits_changes()
            || self.steward.catch_up().await && self.image().remote_ownership == before;
        let view = View { began, names, ownership, standing };
        is_certain.then_some(view).ok_or(CustodyError::Metadata)
    }

    async fn require_identity(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        if !bucket.has_identity().await? {
            self.was_lost.set(true);
            return Err(bucket.identity_error().into());
        }
        Ok(())
    }

    async fn view_as_owner(&self, bucket: &Bucket) -> Result<View, CustodyError> {
        self.require_identity(bucket).await?;
        let view = self.view(bucket).await?;

        // The store may have been unmounted before the listing. The next claim would then replace
        // none, and the last one would pass for another history's once the store is back.
        if view.standing == Standing::Unclaimed && view.ownership.is_some() {
            self.require_identity(bucket).await?;
        }

        let directory = || bucket.layout().0.to_owned();
        match view.standing {
            _ if Mutant::OwnerNotChecked.is_on() => Ok(view),
            Standing::StoreIsOlder => Err(CustodyError::StoreIsOlder(directory())),
            _ if view.may_show_lost_claim() => Err(CustodyError::NotAdmitted),
            Standing::Superseded => {
                self.contest(bucket, &view).await;
                Err(CustodyError::Superseded(directory()))
            }
            Standing::Owner | Standing::Renewing | Standing::Unclaimed => Ok(view),
        }
    }

    /// Whether a starting node may be a backup, as far as a directory without claims can tell.
    async fn may_be_backup(&self, bucket: &Bucket, view: &View) -> Result<bool, CustodyError> {
        let is_open = view.ownership.is_none() && self.admission.get() != Admission::Admitted;
        Ok(is_open && self.other.has_unknown_topic(bucket).await?)
    }

    /// A node that lacks nothing but a topic may just have deleted it. A takeover is right in both
    /// cases, because it keeps that topic.
    async fn take_over_unless_older(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        if self.other.has_newer_records(bucket).await? {
            return Err(CustodyError::Superseded(bucket.layout().0.to_owned()));
        }
        match self.steward.is_here() {
            true => self.other.keep(bucket).await,
            // The steward may have seen the deletion.
            false => Err(CustodyError::NotAdmitted),
        }
    }

    /// Replaces the claims of `view`.
    async fn renew(&self, bucket: &Bucket, view: View, confirms: bool) -> Result<(), CustodyError> {
        let View { names, ownership: previous, standing, .. } = view;
        let mut newest = Claim::newest(&names);
        let lost_claim = previous.as_ref().is_some_and(|own| match standing {
            Standing::Unclaimed => true,
            Standing::Renewing => self.renewed.get().is_some_and(|(claim, _)| claim == own.claim),
            Standing::Owner | Standing::StoreIsOlder | Standing::Superseded => false,
        });
        if let (Standing::Renewing, Some(own)) = (standing, &previous) {
            // An earlier write of it may still arrive, so the next claim must replace it.
            bucket.add_owner(&own.claim.to_string()).await?;
            newest = vec![own.claim];
        }
        let mut next = Ownership::after(previous.as_ref(), newest, runtime::random::u64());
        next.confirmations += u64::from(confirms || lost_claim || self.was_lost.get());
        let (claim, replaced) = (next.claim, next.replaces.first().map(|it| it.generation));
        let commit = self.writer.change_metadata(move |image| {
            let is_next = image.remote_ownership == previous;
            let record = is_next.then_some(MetadataRecord::Remote(RemoteRecord::Ownership(next)));
            Change { records: Vec::from_iter(record), response: is_next }
        });
        if commit.await != Ok(true) {
            return Err(CustodyError::Metadata);
        }
        self.was_lost.set(false);
        bucket.add_owner(&claim.to_string()).await?;
        self.renewed.set(Some((claim, Instant::now())));
        let announcements = names.iter().filter(|name| name.starts_with(STARTING));
        self.announcements.replace(announcements.clone().cloned().collect());
        // The replaced claim stays: a listing that overlaps this renewal must not miss both.
        let is_old =
            |name: &&String| Claim::parse(name).is_some_and(|it| Some(it.generation) < replaced);
        for name in names.iter().filter(is_old).chain(announcements) {
            if bucket.remove_owner(name).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    fn report(&self, outcome: Result<(), CustodyError>) {
        let (problems, gauge) =
            (&self.shard.node.problems, &self.shard.metrics.remote_store_conflict);
        match outcome {
            Ok(()) => {
                problems.clear(FAILING, SUBJECT);
                problems.clear(CONFLICT, SUBJECT);
                gauge.set(0);
            }
            Err(error @ (CustodyError::Superseded(_) | CustodyError::StoreIsOlder(_))) => {
                if gauge.get() == 0 {
                    tracing::error!("{error}");
                }
                problems.clear(FAILING, SUBJECT);
                problems.report(CONFLICT, SUBJECT, error.to_string());
                gauge.set(1);
            }
            Err(error @ (CustodyError::Store(_) | CustodyError::Unwritable(_))) => {
                problems.report(FAILING, SUBJECT, error.to_string());
            }
            Err(_) => {}
        }
    }
}

/// Asks a live owner to renew its claim. Returns the time from which it can see that.
async fn announce(bucket: &Bucket) -> Result<Instant, CustodyError> {
    bucket.add_owner(&format!("{STARTING}{:016x}", runtime::random::u64())).await?;
    Ok(Instant::now())
}
