//! Derives a cluster run from its seed: nodes, topics, clients, faults, network and disks. As in
//! swarm testing, every seed leaves something out.

use super::TopicPartition;
use super::extent_faults;
use super::features::{self, Feature, Features};
use super::topic_kind::TopicKind;
use runtime::sim::{Crash, DiskFaults, NetworkFaults, World};
use std::ops::Range;
use std::time::Duration;

pub const CLIENT_PORT: u16 = 9092;
pub const PEER_PORT: u16 = 9093;
/// The size of each node's volume with [`Feature::SmallVolume`].
pub const SMALL_VOLUME_BYTES: u64 = 64 << 20;
/// The bandwidth of the drives of one seed in three.
const DRIVE_BYTES_PER_SECOND: u64 = 100_000_000;
/// `replica.lag.time.max.ms` with [`Feature::Isr`]: shorter than many faults.
pub const REPLICA_LAG_MAX: Duration = Duration::from_secs(4);

/// Everything about a run that is decided before it begins.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub features: Features,
    /// A sole node starts without a quorum configuration.
    pub nodes: usize,
    /// The first this many nodes are metadata voters; the others are observers.
    pub voters: usize,
    pub topics: Vec<Topic>,
    pub producers: u64,
    pub consumers: u64,
    pub clients: Vec<Client>,
    /// Producers keep several batches in flight.
    pub pipelining: bool,
    /// Nodes have racks, and some consumers read from the replica in their own rack.
    pub racks: bool,
    /// Some producers have no id and send once.
    pub plain: bool,
    pub producer_features: Vec<ProducerFeature>,
    /// The number of fault rounds.
    pub rounds: u64,
    pub kinds: Vec<Fault>,
    /// All nodes lose power before everything is read a last time.
    pub ends_with_power_cut: bool,
    /// Directory entries are durable only after a directory sync, as in POSIX. Otherwise they
    /// become durable in order, with any sync.
    pub strict_names: bool,
    pub latency: Range<Duration>,
    pub loss: f64,
    pub sync: Range<Duration>,
    /// Batches that each producer sends at most.
    pub batches: u64,
    pub value_bytes: u64,
    pub wal_file_bytes: u64,
    pub checkpoint_ms: u64,
    pub tail_cache_bytes: u64,
    pub segment_bytes: u64,
    /// `millrace.extent.min.bytes`, unless it has its default.
    pub extent_bytes_min: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
pub struct Topic {
    pub partitions: i32,
    pub replication: i16,
}

/// A client other than producers and consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// Creates, writes to and deletes topics.
    Churn,
    /// Creates permanent topics during faults; all producers write to them as soon as they exist.
    TopicCreator,
    /// Adds partitions to topics.
    Grower,
    /// Sets topic configs and checks that they persist.
    Configurer,
    /// DeleteRecords.
    Deleter,
    /// A group without members that commits and fetches offsets.
    Committer,
    /// A group whose members join, leave and die.
    Members,
    /// Reassigns partitions.
    Reassigner,
    /// Requests leader elections.
    Elector,
    /// Adds and removes metadata voters.
    Voters,
}

/// What producers may do besides sending uncompressed batches for one partition with `acks=all`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducerFeature {
    /// Several partitions in one request, which needs a node that leads them all.
    Spreading,
    Compression,
    /// Plain producers also use acks 0 and 1.
    AnyAcks,
    /// New producer epochs, and batches of old epochs that must be rejected.
    Epochs,
}

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Kill,
    PowerCut,
    AllLosePower,
    CrashAtOperation,
    CrashAtBoot,
    Stop,
    Cut,
    Alone,
    OneWay,
    Bridge,
    Clients,
    Unreliable,
    SlowDisk,
    SyncError,
    FullDisk,
    WalFlip,
    SegmentFlip,
    Clock,
    /// Not in [`Fault::ALL`], so that it does not shift the random draws of other seeds.
    Pause,
    /// Of [`Feature::ProcessCrashes`]: processes die right after a batch is acknowledged.
    KillAfterAcknowledgement,
    /// Of [`Feature::BitRot`].
    Corruption,
    /// Of [`Feature::FailingPartition`].
    FailingPartition,
}

impl Fault {
    const ALL: [Fault; 18] = [
        Fault::Kill,
        Fault::PowerCut,
        Fault::AllLosePower,
        Fault::CrashAtOperation,
        Fault::CrashAtBoot,
        Fault::Stop,
        Fault::Cut,
        Fault::Alone,
        Fault::OneWay,
        Fault::Bridge,
        Fault::Clients,
        Fault::Unreliable,
        Fault::SlowDisk,
        Fault::SyncError,
        Fault::FullDisk,
        Fault::WalFlip,
        Fault::SegmentFlip,
        Fault::Clock,
    ];
}

/// Clients derived from `batches` rather than drawn, so that they do not shift the random draws.
fn not_drawn(batches: u64) -> impl Iterator<Item = Client> {
    let creator = batches.is_multiple_of(5).then_some(Client::TopicCreator);
    let members = (batches % 8 < 3).then_some(Client::Members);
    of_membership(batches).chain(creator).chain(members)
}

/// The clients that change replicas, leaders and voters.
fn of_membership(batches: u64) -> impl Iterator<Item = Client> {
    let all = [(Client::Reassigner, 1), (Client::Elector, 3), (Client::Voters, 9)];
    let chosen =
        move |(client, digit): (Client, u64)| (batches / digit).is_multiple_of(3).then_some(client);
    all.into_iter().filter_map(chosen)
}

impl Plan {
    /// Draws a plan from the world's seed.
    pub fn draw(world: &World, features: Features) -> Plan {
        let below = |bound| world.random_below(bound);
        let nodes = [3, 3, 3, 3, 3, 4, 5, 5, 6, 7][below(10) as usize];
        let voters = if below(3) == 0 { 3 } else { nodes.min(5) };
        let replication = || match below(6) {
            0 => 1 + below(nodes as u64) as i16,
            _ => 3,
        };
        let topic = |_| Topic { partitions: 1 + below(4) as i32, replication: replication() };
        let topics = (0..1 + below(2)).map(topic).collect();
        let mut kinds: Vec<Fault> = Fault::ALL.into_iter().filter(|_| below(2) == 0).collect();
        if kinds.is_empty() {
            kinds.push(Fault::Kill);
        }
        let all = [Client::Churn, Client::Deleter, Client::Committer];
        let clients = all.into_iter().filter(|_| below(3) == 0).collect();
        let (us, ms) = (Duration::from_micros, Duration::from_millis);
        let value_bytes = 1 + [64, 1_000, 20_000][below(3) as usize];
        let mut plan = Plan {
            seed: world.seed(),
            features,
            nodes,
            voters,
            topics,
            producers: 1 + below(3),
            consumers: below(3),
            clients,
            pipelining: below(2) == 0,
            racks: below(2) == 0,
            plain: below(4) == 0,
            producer_features: Vec::new(),
            rounds: below(6),
            kinds,
            ends_with_power_cut: below(4) == 0,
            strict_names: below(3) == 0,
            latency: match below(4) {
                0 => ms(1)..ms(10),
                _ => us(20)..us(300),
            },
            loss: [0.0, 0.0, 0.001][below(3) as usize],
            sync: match below(4) {
                0 => ms(2)..ms(15),
                _ => us(50)..us(1500),
            },
            batches: 20 + below(120),
            value_bytes,
            wal_file_bytes: [1, 2, 8][below(3) as usize] << 20,
            checkpoint_ms: [200, 2_000, 60_000][below(3) as usize],
            tail_cache_bytes: [1, 2, 16][below(3) as usize] << 20,
            // A batch has to fit into a segment.
            segment_bytes: [16_384, 65_536, 1 << 20][below(3) as usize].max(6 * value_bytes),
            extent_bytes_min: None,
        };
        plan.clients.extend(not_drawn(plan.batches));
        if plan.nodes_are_paused() {
            plan.kinds.push(Fault::Pause);
        }
        plan.apply_features();
        plan
    }

    fn apply_features(&mut self) {
        if self.has(Feature::ProcessCrashes) {
            // A failed sync loses data from the page cache.
            self.kinds.retain(|kind| *kind != Fault::SyncError);
        }
        if self.has(Feature::SmallVolume) {
            self.kinds.retain(|kind| *kind != Fault::FullDisk);
        }
        let reassigns = self.has(Feature::Balancing) || self.has(Feature::ReturningReplica);
        if reassigns && !self.clients.contains(&Client::Reassigner) {
            // Checks allow for moving replicas only with this client.
            self.clients.push(Client::Reassigner);
        }
        if self.has(Feature::FailingPartition) {
            self.tail_cache_bytes = 1 << 20;
        }
        let keeps_replicas = self.topics.len() == 1
            && (self.has(Feature::LostRuns) || self.choice("replicated extents", 3) > 0);
        if self.has(Feature::Extents) && !self.needs_redundancy() && !keeps_replicas {
            self.topics[0].replication = 1;
        }
        if self.has(Feature::Extents) {
            // All or some of the batches bypass the WAL.
            self.extent_bytes_min =
                Some([1, 1, 400, 4_000][self.choice("extent size", 4) as usize]);
        }
        if self.has(Feature::ExtentFaults) {
            let is_wide = self.has(Feature::LostRuns) && self.choice("five voters", 5) == 0;
            self.nodes = if is_wide { 5 } else { extent_faults::NODES };
            self.voters = self.nodes;
        }
        if self.has(Feature::Operations) {
            self.nodes = super::operations::MACHINES;
            self.voters = if self.choice("five voters", 4) == 0 { 5 } else { 3 };
            // The scenario assigns its own.
            self.racks = false;
        }
        if self.has(Feature::LostRuns) {
            self.rounds = self.rounds.clamp(1, 3);
            // Extents wait for a checkpoint after a roll, and the next one ends their replay.
            self.checkpoint_ms = 2_000;
        }
        let added = [
            (Feature::ProcessCrashes, Fault::KillAfterAcknowledgement),
            (Feature::BitRot, Fault::Corruption),
            (Feature::FailingPartition, Fault::FailingPartition),
        ];
        // Each of them is about half as likely as all other kinds together.
        let weight = self.kinds.len() / 2 + 1;
        for (feature, fault) in added {
            if self.has(feature) {
                self.kinds.extend(std::iter::repeat_n(fault, weight));
                self.rounds = self.rounds.max(2);
            }
        }
        if self.has(Feature::Tiered) {
            // Only flushed segments are uploaded.
            self.checkpoint_ms = self.checkpoint_ms.min(2_000);
        }
        if self.has(Feature::BitRot) {
            // Only flushed segments can be corrupted.
            self.checkpoint_ms = self.checkpoint_ms.min(2_000);
        }
        if self.has(Feature::Erasure) {
            // The check waits for two intervals.
            self.checkpoint_ms = self.checkpoint_ms.min(2_000);
        }
        if self.kinds.is_empty() {
            self.kinds.push(Fault::Kill);
        }
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.has(feature)
    }

    /// Whether there is one node, whose responses are therefore never those of a deposed leader.
    pub fn is_standalone(&self) -> bool {
        self.nodes == 1
    }

    /// The maximum number of shards of a node.
    pub fn shards_max(&self) -> u64 {
        if self.is_standalone() { 4 } else { 3 }
    }

    /// Free space below which produce requests are rejected.
    pub fn reserve_bytes(&self) -> u64 {
        if self.is_standalone() { 32 << 20 } else { 16 << 20 }
    }

    /// A decision that does not consume the world's random stream.
    pub fn choice(&self, label: &str, bound: u64) -> u64 {
        features::choice(self.seed, label, bound)
    }

    /// The topics that exist from the start, by name.
    pub fn all_topics(&self) -> Vec<(String, Topic)> {
        let base = self.topics.iter().enumerate().map(|(t, topic)| (format!("t{t}"), *topic));
        let added = TopicKind::added(self).map(|(kind, topic)| (kind.name().to_owned(), topic));
        base.chain(added).collect()
    }

    /// Whether the partition starts with at least three replicas.
    pub fn is_replicated(&self, at: &TopicPartition) -> bool {
        self.all_topics().iter().any(|(name, topic)| *name == at.0 && topic.replication >= 3)
    }

    /// Whether a power cut may take acknowledged records of this partition.
    pub fn is_volatile(&self, at: &TopicPartition) -> bool {
        TopicKind::of(&at.0) == TopicKind::Memory && !self.has(Feature::ProcessCrashes)
    }

    /// Whether reassignments must keep three replicas, because one replica may lose data.
    pub fn needs_redundancy(&self) -> bool {
        self.has(Feature::BitRot) || self.has(Feature::Memory) && !self.has(Feature::ProcessCrashes)
    }

    /// What happens to a node where a fault calls for a power cut.
    pub fn worst_crash(&self) -> Crash {
        if self.has(Feature::ProcessCrashes) { Crash::Kill } else { Crash::PowerCut }
    }

    /// The node that all lasting faults hit.
    pub fn weak_node(&self) -> usize {
        self.choice("weak node", self.nodes as u64) as usize
    }

    /// Just large enough for the largest batch.
    pub fn small_segment_bytes(&self) -> u64 {
        1_024 + 6 * self.value_bytes
    }

    /// Whether a second node crashes after the first, at the moment when it votes.
    pub fn voters_crash(&self) -> bool {
        !self.is_standalone() && self.batches.is_multiple_of(4)
    }

    /// Whether all disks are slow during the election that follows a crash.
    pub fn voters_are_slow(&self) -> bool {
        !self.is_standalone() && self.batches % 4 == 2
    }

    /// Whether nodes crash soon after the tail of one of their Raft logs was replaced.
    pub fn crashes_after_tail_replaced(&self) -> bool {
        !self.is_standalone() && self.batches % 4 == 1
    }

    /// Whether a batch must be on the disks of all replicas before it is acknowledged.
    pub fn all_in_sync(&self) -> bool {
        (self.batches / 4).is_multiple_of(3)
    }

    /// Whether disks keep their data, nothing is deleted, and replicas are not reassigned.
    pub fn keeps_copies(&self) -> bool {
        let corrupting = [Fault::WalFlip, Fault::SegmentFlip, Fault::Corruption];
        !self.kinds.iter().any(|kind| corrupting.contains(kind))
            && !self.clients.iter().any(|it| [Client::Reassigner, Client::Deleter].contains(it))
    }

    /// Whether a checkpoint syncs the whole file system instead of each changed segment.
    pub fn syncs_file_system(&self) -> bool {
        self.batches.is_multiple_of(2)
    }

    /// Whether nodes are paused for a while.
    pub fn nodes_are_paused(&self) -> bool {
        (self.batches / 2).is_multiple_of(3)
    }

    /// Whether a rolling restart follows healing, so that every leadership moves.
    pub fn has_rolling_restart(&self) -> bool {
        self.batches % 7 < 2
    }

    /// Whether a node is unregistered after healing and then restarts.
    pub fn unregisters_a_node(&self) -> bool {
        !self.is_standalone() && (self.batches / 3).is_multiple_of(2)
    }

    /// Whether one replica is permanently corrupted after healing.
    pub fn one_rots(&self) -> bool {
        self.batches % 5 < 2
    }

    pub fn disk(&self) -> DiskFaults {
        let drives =
            Some(super::drives::dirs(self)).filter(|all| all.len() > 1).unwrap_or_default();
        let small = self.has(Feature::SmallVolume).then_some(SMALL_VOLUME_BYTES);
        DiskFaults {
            capacity: small.unwrap_or(DiskFaults::default().capacity),
            volumes: drives
                .iter()
                .map(|dir| (dir.into(), DiskFaults::default().capacity))
                .collect(),
            ordered_metadata: !self.strict_names,
            sync: self.sync.clone(),
            bytes_per_second: self.seed.is_multiple_of(3).then_some(DRIVE_BYTES_PER_SECOND),
            ..DiskFaults::default()
        }
    }

    /// The network conditions while no fault is active.
    pub fn network(&self) -> NetworkFaults {
        NetworkFaults { latency: self.latency.clone(), loss: self.loss, ..NetworkFaults::default() }
    }
}
