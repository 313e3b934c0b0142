//! The input and the output of the planner. Nodes, lists and partitions are named by their indexes.

/// A quantity that the planner evens out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goal {
    /// Partitions led, in proportion to shards.
    Leaders,
    /// Bytes per second that replicas take in and leaders serve, in proportion to shards.
    Traffic,
    /// Stored bytes, in proportion to disk capacity.
    Disk,
}

impl Goal {
    /// All goals, in the order of the values of a [`Load`](crate::Load).
    pub const ALL: [Goal; 3] = [Goal::Leaders, Goal::Traffic, Goal::Disk];

    /// The name in reports and logs.
    pub fn name(self) -> &'static str {
        match self {
            Goal::Leaders => "leaders",
            Goal::Traffic => "traffic",
            Goal::Disk => "disk",
        }
    }
}

/// A cluster and its measured load.
#[derive(Clone, Debug, Default)]
pub struct Model {
    pub nodes: Vec<Node>,
    /// The lists that partitions have or may get. The planner invents none, which bounds the
    /// number of Raft groups.
    pub lists: Vec<ReplicaList>,
    pub partitions: Vec<Partition>,
    /// For each pin of leaders to racks, the rank of every node. The lowest is preferred.
    pub pins: Vec<Vec<usize>>,
}

/// A broker.
#[derive(Clone, Debug)]
pub struct Node {
    pub rack: Option<String>,
    /// At least 1.
    pub shards: usize,
    /// `None` if it is unknown.
    pub disk: Option<Disk>,
    /// The replicas that it can take before it reaches its limit.
    pub replicas_free: usize,
    /// A drained node has no fair share, and gets no replicas.
    pub is_drained: bool,
}

/// The space on a node's drives.
#[derive(Clone, Copy, Debug)]
pub struct Disk {
    pub capacity_bytes: u64,
    pub available_bytes: u64,
}

impl Disk {
    /// Whether `reserve_percent` of the capacity is still free after a copy of `bytes`.
    pub fn has_space_for(self, bytes: u64, reserve_percent: u32) -> bool {
        self.available_bytes >= bytes + self.capacity_bytes * u64::from(reserve_percent) / 100
    }
}

/// The nodes of a Raft group.
#[derive(Clone, Debug)]
pub struct ReplicaList {
    /// The leader comes first.
    pub nodes: Vec<usize>,
    /// The position of each slot. Modulo a node's shards, a position is the shard on that node.
    pub positions: Vec<u64>,
    /// Whether partitions may come from other nodes. Otherwise only from lists of the same nodes.
    pub is_open: bool,
}

/// A partition, where it is and what it costs.
#[derive(Clone, Copy, Debug)]
pub struct Partition {
    pub list: usize,
    /// See [`ReplicaList::positions`].
    pub position: u64,
    pub bytes_in_per_second: f64,
    pub bytes_out_per_second: f64,
    pub size_bytes: u64,
    pub is_movable: bool,
    /// An index into [`Model::pins`].
    pub pin: Option<usize>,
}

/// The settings of a plan.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The tolerated difference from a fair share, as a fraction of it; above 0.
    pub threshold: f64,
    pub moves_max: usize,
    /// The replication throttle. A partition that grows at more than half of it is not copied.
    pub copy_bytes_per_second: f64,
    /// The part of a disk that copies leave free.
    pub disk_reserve_percent: u32,
}

/// Gives a partition another replica list or slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub partition: usize,
    pub list: usize,
    /// An index into the list's positions.
    pub slot: usize,
    /// The goal for which the move was chosen.
    pub goal: Goal,
    /// The move is useful only together with the next, with which it trades places.
    pub begins_swap: bool,
}
