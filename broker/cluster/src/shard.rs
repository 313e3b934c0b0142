//! The cluster layer of one shard.

use std::rc::Rc;

use replica::ReplicaShard;

use crate::balancing::{Balancer, LoadMeter};
use crate::disk_progress::DiskProgress;
use crate::entry_admission::EntryAdmission;
use crate::exclusion::Exclusion;
use crate::formation::ClusterFormation;
use crate::given_up::GivenUp;
use crate::health::{Health, Prober, RestartCheck};
use crate::isr_monitor::IsrTracker;
use crate::leader_announcer::LeaderAnnouncer;
use crate::leader_relay::LeaderRelay;
use crate::leaders::GroupLeaders;
use crate::leadership_transfers::LeadershipTransfers;
use crate::leases::Leases;
use crate::liveness::Liveness;
use crate::member_lookup::MemberLookup;
use crate::metadata_writer::MetadataWriter;
use crate::peers::Peers;
use crate::producer_ids::ProducerIds;
use crate::quorum::QuorumMonitor;
use crate::raft_transport::{PeerFailures, RaftReceiver};
use crate::reassignment::{ReassignmentDriver, Surveyor, UncleanElector};
use crate::registration::Registration;
use crate::replica_events::ReplicaEvents;
use crate::startup::Startup;
use crate::upgrade::FormatUpgrades;
use crate::vacancies::Vacancies;
use crate::voters::Voters;

/// Owns the cluster parts of one shard. Constructors and the wiring pick from it what they use.
pub struct ClusterShard {
    /// The layer below.
    pub replicas: Rc<ReplicaShard>,
    /// Calls the shards of all nodes.
    pub peers: Rc<Peers>,
    /// Changes the metadata and publishes its images.
    pub metadata_writer: Rc<MetadataWriter>,
    /// Lets other nodes change the metadata while this one leads it.
    pub leases: Rc<Leases>,
    /// Hands out producer ids.
    pub producer_ids: Rc<ProducerIds>,
    /// Learns the leaders of other nodes.
    pub relay: Rc<LeaderRelay>,
    /// Announces the groups that this shard leads.
    pub leaders: Rc<GroupLeaders>,
    /// Transfers the leadership of groups.
    pub transfers: Rc<LeadershipTransfers>,
    /// Reports the progress of the metadata group.
    pub quorum: Rc<QuorumMonitor>,
    /// Evens out the load of the nodes and shards.
    pub balancer: Rc<Balancer>,
    /// Starts the metadata group, and admits nodes to it.
    pub formation: Rc<ClusterFormation>,
    /// Registers this node.
    pub startup: Rc<Startup>,
    /// Adds and removes the voters of the metadata group.
    pub voters: Rc<Voters>,
    /// Gives vacant votes to nodes with the controller role.
    pub vacancies: Rc<Vacancies>,
    /// Finalizes format versions.
    pub upgrades: Rc<FormatUpgrades>,
    /// Collects the problems of the nodes.
    pub health: Rc<Health>,
    /// Asks a node whether it could stop and return.
    pub restart_check: Rc<RestartCheck>,
    /// Surveys replicas for unclean elections.
    pub surveyor: Rc<Surveyor>,
    /// The lost nodes that a rebuild of the metadata quorum has given up.
    pub given_up: Rc<GivenUp>,
    /// Sends and checks heartbeats.
    pub liveness: Rc<Liveness>,
    /// Handles the events of the layer below, once the wiring connects it.
    pub events: Rc<ReplicaEvents>,
    pub(crate) prober: Rc<Prober>,
    pub(crate) member_lookup: Rc<MemberLookup>,
    pub(crate) disk_progress: Rc<DiskProgress>,
    pub(crate) exclusion: Rc<Exclusion>,
    pub(crate) driver: Rc<ReassignmentDriver>,
    pub(crate) isr: Rc<IsrTracker>,
    pub(crate) raft_receiver: Rc<RaftReceiver>,
    pub(crate) peer_failures: Rc<PeerFailures>,
}

impl ClusterShard {
    /// The layer above `replicas`; a standalone node until [`ClusterShard::start_cluster`].
    pub fn new(replicas: &Rc<ReplicaShard>) -> Rc<ClusterShard> {
        let ReplicaShard { shard, images, partitions, raft, leadership, disk, .. } = &**replicas;
        let peers = Peers::new(shard, images);
        let writer = MetadataWriter::new(shard, images, raft, &replicas.installer, &peers);
        let relay = LeaderRelay::new(shard, images, &peers, &writer);
        let announcer = LeaderAnnouncer::new(shard, images, &peers, &writer, &relay);
        let isr = IsrTracker::new(replicas, &peers, &announcer);
        let transfers = LeadershipTransfers::new(shard, images, raft, &peers, disk, leadership);
        let leaders =
            GroupLeaders::new(images, raft, leadership, &writer, &isr, &announcer, &transfers);
        let quorum = QuorumMonitor::new(shard, raft, &peers, &writer);
        let admission = EntryAdmission::new(images, disk, &replicas.backlog);
        let meter = LoadMeter::new(shard, images, partitions, &peers);
        let upgrades = FormatUpgrades::new(shard, raft, &peers, &writer);
        let registration = Registration::new(shard, raft, &peers, &writer, &upgrades);
        let formation = ClusterFormation::new(
            shard,
            raft,
            &peers,
            &writer,
            &replicas.group_host,
            &registration,
        );
        let voters = Voters::new(shard, raft, &peers, &writer, &formation);
        let liveness = Liveness::new(shard, raft, &peers, &writer);
        let events =
            ReplicaEvents::new(shard, &peers, &writer, &quorum, &liveness, &formation, &leaders);
        let unclean = UncleanElector::new(shard, images, &peers, &writer);
        let prober = Prober::new(replicas, &peers, &transfers);
        let given_up = GivenUp::new(shard, &peers);
        let health = Health::new(replicas, &quorum, &peers, &writer, &upgrades, &prober);
        Rc::new(ClusterShard {
            replicas: replicas.clone(),
            leases: Leases::new(shard, &peers, &writer),
            producer_ids: ProducerIds::new(&writer),
            balancer: Balancer::new(shard, images, &peers, &writer, &meter),
            raft_receiver: RaftReceiver::new(
                images,
                raft,
                &replicas.follower,
                leadership,
                &admission,
                &quorum,
            ),
            peer_failures: PeerFailures::new(raft, &peers, &writer, &isr, &prober),
            vacancies: Vacancies::new(shard, raft, &writer, &voters, &health),
            health,
            restart_check: RestartCheck::new(replicas, &peers, &prober),
            startup: Startup::new(shard, images, raft, &peers, &writer, &registration, &upgrades),
            driver: ReassignmentDriver::new(shard, images, &peers, &writer, &unclean),
            surveyor: Surveyor::new(shard, images, &peers),
            exclusion: Exclusion::new(shard, images, raft, &peers, &given_up),
            given_up,
            member_lookup: MemberLookup::new(shard, raft, &peers, &writer),
            disk_progress: DiskProgress::new(replicas, &peers, &transfers),
            events,
            prober,
            liveness,
            upgrades,
            formation,
            voters,
            peers,
            metadata_writer: writer,
            relay,
            isr,
            transfers,
            leaders,
            quorum,
        })
    }
}
