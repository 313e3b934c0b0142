//! The course of the scenario, and its checks.

use super::super::client::Client;
use super::super::features::Feature;
use super::super::plan::Topic;
use super::super::stored::Stored;
use super::super::topic_kind::TopicKind;
use super::super::{Cluster, TopicPartition, drives, faults, isr, liveness};
use super::records::{self, Acknowledged, Values};
use super::{operator, reinstall};
use futures_util::future::join;
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const STEP_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Its records are acknowledged by all three replicas, so none may be lost.
const ON_ALL: &str = "on-all-replicas";
/// Its records are acknowledged by a majority, so the survivor may lack the last ones.
const ON_MOST: &str = "on-most-replicas";

/// The replicas of each partition, by node index.
type Placement = BTreeMap<TopicPartition, Vec<usize>>;

/// Returns whether the scenario ran.
pub async fn run(cluster: &Rc<Cluster>) -> Result<bool, String> {
    let ends_otherwise = cluster.has(Feature::Recovery) || cluster.has(Feature::Rollback);
    if !cluster.has(Feature::LostReplicas) || ends_otherwise || cluster.nodes.len() < 5 {
        return Ok(false);
    }
    faults::heal(cluster).await;
    liveness::wait_for_leaders(cluster).await?;
    isr::wait_until_full(cluster).await?;
    let mut client = Client::new(cluster);
    let topic = Topic { partitions: 2 * cluster.nodes.len() as i32, replication: 3 };
    for (name, in_sync_min) in [(ON_ALL, 3), (ON_MOST, 1)] {
        let configs = vec![("min.insync.replicas", in_sync_min.to_string())];
        within(cluster, "create a topic", client.create_configured(name, topic, configs)).await??;
    }
    let own = |name: &str| (0..topic.partitions).map(|index| (name.to_owned(), index)).collect();
    let own: Vec<TopicPartition> = [ON_ALL, ON_MOST].map::<_, Vec<_>>(own).concat();
    let acknowledged = Acknowledged::default();
    for at in &own {
        within(cluster, "write", acknowledged.write(&mut client, at)).await?;
    }
    let before = placement(&mut client).await;
    let voters = within(cluster, "describe the quorum", operator::voters(&mut client)).await?;
    let Some((at, lost)) = choose_lost(cluster, &before, &own, &voters) else { return Ok(false) };
    if operator::ask(&mut client, &lost, true).await.0 == 0 {
        return Err(format!("live nodes {lost:?} were expelled"));
    }

    let elects = cluster.plan.choice("unclean election", 3) == 0;
    match cluster.has(Feature::HungNodes) && !elects {
        true => lost.iter().for_each(|node| cluster.nodes[*node].pause()),
        false => lose(cluster, &acknowledged, &own, (&at, &before[&at]), &lost).await?,
    }
    let scene = Scene { cluster, lost, own, acknowledged, before };
    match elects {
        true => scene.elect(&at).await?,
        false => scene.recover().await?,
    }
    Ok(true)
}

pub(super) async fn within<T>(
    cluster: &Cluster,
    what: &str,
    step: impl Future<Output = T>,
) -> Result<T, String> {
    timeout(STEP_TIMEOUT, step).await.map_err(|_| {
        format!(
            "could not {what} in {STEP_TIMEOUT:?} of lost replicas: {}",
            cluster.last_missing.take()
        )
    })
}

pub(super) async fn placement(client: &mut Client) -> Placement {
    let mut found = Placement::new();
    for (topic, partitions) in liveness::view(client.metadata().await) {
        for (index, partition) in (0..).zip(partitions) {
            let nodes = partition.replicas.iter().map(|id| *id as usize - 1);
            found.insert((topic.clone(), index), nodes.collect());
        }
    }
    found
}

/// A partition, and two of its replicas without which the metadata keeps its majority.
fn choose_lost(
    cluster: &Cluster,
    placement: &Placement,
    own: &[TopicPartition],
    voters: &[usize],
) -> Option<(TopicPartition, Vec<usize>)> {
    let mut pairs = Vec::new();
    for (at, replicas) in placement.iter().filter(|(at, all)| own.contains(at) && all.len() == 3) {
        for survivor in replicas {
            let lost: Vec<usize> = replicas.iter().copied().filter(|it| it != survivor).collect();
            if 2 * voters.iter().filter(|voter| lost.contains(voter)).count() < voters.len() {
                pairs.push((at.clone(), lost));
            }
        }
    }
    cluster.pick(&pairs).cloned()
}

/// Fails the nodes at the moment of an acknowledgement of `at`, while all partitions are written to.
async fn lose(
    cluster: &Rc<Cluster>,
    acknowledged: &Acknowledged,
    own: &[TopicPartition],
    (at, replicas): (&TopicPartition, &[usize]),
    lost: &[usize],
) -> Result<(), String> {
    let write = |at: &TopicPartition| {
        spawn(Class::Latency, acknowledged.clone().keep_writing(cluster.clone(), at.clone()))
    };
    let writers: Vec<_> = own.iter().map(write).collect();
    sleep(Duration::from_millis(cluster.below(500))).await;
    let survivor = *replicas.iter().find(|node| !lost.contains(node)).expect("it has three");
    if at.0 == ON_MOST && cluster.below(2) == 0 {
        lost.iter()
            .for_each(|node| cluster.world.cut(&cluster.nodes[*node], &cluster.nodes[survivor]));
        cluster.mark("a survivor was cut off before its peers were lost");
    }
    within(cluster, "write", acknowledged.write(&mut Client::new(cluster), at)).await?;
    let restarts = cluster.below(2) == 0;
    let failed: Vec<usize> = lost.iter().copied().chain(restarts.then_some(survivor)).collect();
    failed.iter().for_each(|node| cluster.nodes[*node].crash(faults::any_crash(cluster)));
    drop(writers);
    for node in failed {
        cluster.nodes[node].ended().await;
    }
    faults::clear_faults(cluster);
    if restarts {
        cluster.start(survivor);
    }
    Ok(())
}

/// The cluster after the loss.
struct Scene<'a> {
    cluster: &'a Rc<Cluster>,
    lost: Vec<usize>,
    /// The partitions of the scenario's topics.
    own: Vec<TopicPartition>,
    acknowledged: Acknowledged,
    before: Placement,
}

impl Scene<'_> {
    fn survivors(&self) -> Vec<usize> {
        (0..self.cluster.nodes.len()).filter(|node| !self.lost.contains(node)).collect()
    }

    /// Two operators recover at once, while survivors crash. Then the lost nodes try to return, and
    /// are installed again.
    async fn recover(&self) -> Result<(), String> {
        let (cluster, stored) = (self.cluster, self.stored_on_survivors());
        let operator = || operator::recover(cluster.clone(), self.lost.clone());
        within(cluster, "recover", join(join(operator(), operator()), self.crash_survivors()))
            .await?;
        let mut client = operator::client(cluster, &self.lost);
        let live = self.survivors().len();
        let is_restored = |at: &TopicPartition, now: &[usize]| {
            let wanted = self.before.get(at).map_or(0, Vec::len);
            now.iter().all(|node| !self.lost.contains(node))
                && (now.len() >= wanted || wanted > live)
        };
        let after = self.wait_for(&mut client, is_restored).await?;
        for at in &self.own {
            within(cluster, "use a partition", self.check_records(&mut client, at)).await??;
        }
        self.check_lost_nodes_stay_out().await?;
        for node in self.survivors() {
            faults::stop(cluster, &cluster.nodes[node]).await;
        }
        for (at, values) in stored {
            for node in &after[&at] {
                let now = Stored::read(&cluster.nodes[*node], &at).values;
                if let Some((offset, _)) = values.iter().find(|it| now.get(it.0) != Some(it.1)) {
                    return Err(format!(
                        "node {node} lacks offset {offset} of {at:?} after a recovery"
                    ));
                }
            }
        }
        cluster.mark("two lost nodes were expelled, and their partitions continued");
        // With these, a machine is not new just because its one directory is gone.
        if drives::has_several(cluster) || cluster.has(Feature::Tiered) {
            return Ok(());
        }
        self.reinstall(&mut client).await
    }

    /// The lost nodes start empty while the survivors start, and any node crashes.
    async fn reinstall(&self, client: &mut Client) -> Result<(), String> {
        let (cluster, all) = (self.cluster, Vec::from_iter(0..self.cluster.nodes.len()));
        let start = |node| cluster.start(node);
        self.lost.iter().for_each(|node| reinstall::wipe(cluster, *node));
        all.iter().copied().for_each(start);
        reinstall::crash_one(cluster, &all, start).await;
        reinstall::wait_until_joined(client, &all, |_| true).await?;
        reinstall::remove_and_reinstall(client, self.lost[0], &self.survivors(), start).await?;
        for at in &self.own {
            within(cluster, "use a partition", self.check_records(client, at)).await??;
        }
        Ok(())
    }

    /// One partition continues, and the nodes return during or after its election.
    async fn elect(&self, at: &TopicPartition) -> Result<(), String> {
        let cluster = self.cluster;
        let operator = || operator::elect(cluster.clone(), self.lost.clone(), at.clone());
        let mut client = operator::client(cluster, &self.lost);
        let returns_early = cluster.below(2) == 0;
        let faults = async {
            if returns_early {
                self.return_during_election(at).await
            } else {
                self.crash_survivors().await
            }
        };
        within(cluster, "elect", join(join(operator(), operator()), faults)).await?;
        within(cluster, "use a partition", self.check_records(&mut client, at)).await??;
        let elected = within(cluster, "read", records::read(&mut client, at)).await?;
        faults::heal(cluster).await;
        liveness::wait_for_leaders(cluster).await?;
        self.wait_for(&mut client, |other, now| other != at || now.len() == 3).await?;
        for other in &self.own {
            let now = within(cluster, "read", records::read(&mut client, other)).await?;
            let expected: Values = match other == at {
                true => elected.iter().map(|(offset, (value, _))| (*offset, *value)).collect(),
                false => self.acknowledged.of(other),
            };
            let is_lost =
                |(offset, value): &(&i64, &u64)| now.get(offset).is_none_or(|it| it.0 != **value);
            if let Some((offset, _)) = expected.iter().find(is_lost) {
                return Err(format!(
                    "{other:?} lacks offset {offset} after the election of {at:?}"
                ));
            }
        }
        cluster.mark("a partition continued by an unclean election, and its old replicas returned");
        Ok(())
    }

    /// Brings the majority back while the survivor, whose disk is slow, completes its replica. The
    /// majority may replace the entries that the survivor is applying, which then may crash.
    async fn return_during_election(&self, at: &TopicPartition) {
        let cluster = self.cluster;
        let index = *self.before[at].iter().find(|it| !self.lost.contains(it)).expect("a survivor");
        let (survivor, mut client) = (&cluster.nodes[index], operator::client(cluster, &self.lost));
        let stall_time = Duration::from_millis(50 + cluster.below(250));
        survivor.with_disk(|disk| {
            disk.faults_mut().stall = 1.0;
            disk.faults_mut().stall_time = stall_time;
        });
        while !operator::has_begun(&mut client, at).await {
            sleep(Duration::from_millis(20)).await;
        }
        self.lost.iter().for_each(|node| cluster.start(*node));
        sleep(Duration::from_millis(cluster.below(1_500))).await;
        if cluster.below(2) == 0 {
            survivor.crash(faults::any_crash(cluster));
            survivor.ended().await;
        }
        faults::heal(cluster).await;
        cluster.mark("a majority returned during an unclean election");
    }

    /// Crashes survivors at disk operations, one at a time, while the operators work.
    async fn crash_survivors(&self) {
        let cluster = self.cluster;
        for _ in 0..cluster.below(4) {
            reinstall::crash_one(cluster, &self.survivors(), |node| cluster.start(node)).await;
            cluster.mark("a survivor crashed during a recovery");
        }
    }

    /// Waits until every partition's replicas are as wanted, and returns them.
    async fn wait_for(
        &self,
        client: &mut Client,
        is_wanted: impl Fn(&TopicPartition, &[usize]) -> bool,
    ) -> Result<Placement, String> {
        let settled = async {
            loop {
                let now = placement(client).await;
                let unwanted = now.iter().find(|(at, replicas)| !is_wanted(at, replicas));
                let (code, report) = operator::ask(client, &self.lost, false).await;
                let is_moving = code == 0 && report["regaining_replicas"] != 0;
                if unwanted.is_none() && !is_moving && now == placement(client).await {
                    return now;
                }
                self.cluster.last_missing.replace(format!("{unwanted:?}, {report}"));
                sleep(POLL_INTERVAL).await;
            }
        };
        within(self.cluster, "restore the replicas", settled).await
    }

    /// The partition has kept all that it must, and a consumer can detect where it was cut off.
    async fn check_records(&self, client: &mut Client, at: &TopicPartition) -> Result<(), String> {
        let before = self.acknowledged.of(at);
        let next = Acknowledged::default().write(client, at).await;
        let now = records::read(client, at).await;
        let left = self.before[at].iter().filter(|node| !self.lost.contains(node)).count();
        let may_lose = at.0 == ON_MOST && left == 1;
        let kept = |(offset, value): (&i64, &u64)| now.get(offset).is_some_and(|it| it.0 == *value);
        let Some((&cut, _)) = before.iter().find(|it| !kept(*it)) else { return Ok(()) };
        if !may_lose || before.range(cut..).any(kept) {
            return Err(format!("{at:?} has lost offset {cut}, although a survivor had it"));
        }
        self.cluster.mark("a partition continued without its last records");
        match now[&next] {
            (_, operator::EPOCH_MIN..) => Ok(()),
            (_, epoch) => {
                Err(format!("{at:?} continues at {next} in the old leader epoch {epoch}"))
            }
        }
    }

    /// What the survivors have flushed of the run's plain topics.
    fn stored_on_survivors(&self) -> Vec<(TopicPartition, Values)> {
        let cluster = self.cluster;
        let is_kept = |at: &TopicPartition| {
            cluster.partitions.borrow().contains(at)
                && TopicKind::of(&at.0) == TopicKind::Plain
                && !cluster.may_be_trimmed(at)
                && !cluster.has(Feature::Tiered)
        };
        let mut stored = Vec::new();
        for (at, replicas) in self.before.iter().filter(|(at, _)| is_kept(at)) {
            let left = replicas.iter().filter(|node| !self.lost.contains(node));
            stored.extend(
                left.map(|node| (at.clone(), Stored::read(&cluster.nodes[*node], at).values)),
            );
        }
        stored
    }

    async fn check_lost_nodes_stay_out(&self) -> Result<(), String> {
        let cluster = self.cluster;
        self.lost.iter().for_each(|node| match cluster.has(Feature::HungNodes) {
            true => cluster.nodes[*node].resume(),
            false => cluster.start(*node),
        });
        expect_expelled(cluster, &self.lost).await
    }
}

/// Waits until the nodes have exited because they are expelled.
pub(super) async fn expect_expelled(cluster: &Cluster, lost: &[usize]) -> Result<(), String> {
    for node in lost {
        within(cluster, "reject a lost node", cluster.nodes[*node].ended()).await?;
        let reason = cluster.take_exit_error(*node).unwrap_or_default();
        if !reason.contains("expelled") {
            return Err(format!("lost node {node} returned, and exited with: {reason}"));
        }
    }
    Ok(())
}
