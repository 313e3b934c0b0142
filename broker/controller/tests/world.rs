//! The metadata log and the members of its group, as node 1, the leader, has them.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};
use std::sync::Arc;

use controller::Change;
use metadata::{Image, METADATA_GROUP, MetadataRecord, NodeId, TopicId, node_of, replica_of};
use raft_group::{
    GroupProgress, MemberChange, MemberProgress, Membership, RaftIndex, ReplicaId, Replication,
    Term,
};

/// The only topic.
pub const TOPIC: TopicId = TopicId([7; 16]);

type Validate = Box<dyn FnOnce(&Image) -> Change<String>>;

pub struct World {
    pub image: Image,
    pub members: Membership,
    pub term: u64,
    pub ticks: u64,
    /// The tick and the matched index of each member's last response.
    pub responses: BTreeMap<ReplicaId, (u64, u64)>,
    /// Whether the next change is put into `held`, instead of being committed.
    pub holds: bool,
    held: Option<Validate>,
    /// The output of the current command.
    pub out: String,
}

impl World {
    pub fn new() -> World {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        World {
            image: Image::empty("", NodeId(1), 1, Arc::new(config.values)),
            members: Membership::of_voters([replica_of(NodeId(1))]),
            term: 1,
            ticks: 0,
            responses: BTreeMap::new(),
            holds: false,
            held: None,
            out: String::new(),
        }
    }

    pub fn print(&mut self, line: impl std::fmt::Display) {
        writeln!(self.out, "{line}").unwrap();
    }

    /// Commits an entry that no decision has produced.
    pub fn apply(&mut self, records: &[MetadataRecord]) {
        self.image.index += 1;
        self.image.apply_all(records).unwrap();
    }

    /// Commits a decision, and prints its records and its response, unless that is empty.
    pub fn change<T: Debug>(&mut self, validate: impl FnOnce(&Image) -> Change<T> + 'static) {
        let validate: Validate = Box::new(|image| {
            let Change { records, response } = validate(image);
            Change { records, response: format!("{response:?}") }
        });
        match std::mem::take(&mut self.holds) {
            true => self.held = Some(validate),
            false => self.commit(validate),
        }
    }

    pub fn release(&mut self) {
        let held = self.held.take().expect("a change is held");
        self.commit(held);
    }

    fn commit(&mut self, validate: Validate) {
        let Change { records, response } = validate(&self.image);
        if !records.is_empty() {
            self.apply(&records);
            self.print(format!("log: {}", records.iter().map(show).collect::<Vec<_>>().join("; ")));
        }
        if !["()", "Ok(())"].contains(&response.as_str()) {
            self.print(response);
        }
    }

    pub fn change_members(&mut self, change: MemberChange) {
        let (MemberChange::AddVoter(replica)
        | MemberChange::AddLearner(replica)
        | MemberChange::Remove(replica)) = change;
        let Membership { voters, learners, .. } = &mut self.members;
        voters.retain(|it| *it != replica);
        learners.retain(|it| *it != replica);
        match change {
            MemberChange::AddVoter(_) => voters.push(replica),
            MemberChange::AddLearner(_) => learners.push(replica),
            MemberChange::Remove(_) => {}
        }
        let line = format!("voters {:?}, learners {:?}", nodes(voters), nodes(learners));
        self.print(line);
    }

    pub fn progress(&self) -> GroupProgress {
        let member = |replica: &ReplicaId| MemberProgress {
            replica: *replica,
            matched: RaftIndex(self.responses.get(replica).map_or(0, |(_, index)| *index)),
            voter: self.members.has_voter(*replica),
            responded_at: self.responses.get(replica).map(|(tick, _)| *tick),
            replication: Replication::Replicate,
        };
        GroupProgress {
            raft_group: METADATA_GROUP,
            term: Term(self.term),
            ticks: self.ticks,
            committed: RaftIndex(self.end()),
            last_index: RaftIndex(self.end()),
            members: self.members.voters.iter().chain(&self.members.learners).map(member).collect(),
        }
    }

    /// The last index of the Raft log, which begins with the leader's empty entry.
    pub fn end(&self) -> u64 {
        self.image.index + 1
    }
}

pub fn nodes(replicas: &[ReplicaId]) -> Vec<i32> {
    replicas.iter().map(|replica| node_of(*replica).unwrap().0).collect()
}

fn show(record: &MetadataRecord) -> String {
    use MetadataRecord as Record;
    match record {
        Record::ClusterId { id } => format!("cluster id {id}"),
        Record::RegisterBroker(it) => format!("register broker {}", it.node.0),
        Record::RegisterController(it) => format!("register controller {}", it.node.0),
        Record::Fence { node } => format!("fence {}", node.0),
        Record::Unfence { node } => format!("unfence {}", node.0),
        Record::RemoveNode { node } => format!("remove node {}", node.0),
        Record::FinalizeFormat { version } => format!("finalize {version}"),
        Record::CreateRaftGroup { group, voters } => {
            format!("group {} on {:?}", group.0, Vec::from_iter(voters.iter().map(|it| it.0)))
        }
        Record::ChangeRaftGroup { group, voters } if voters.is_empty() => {
            format!("retire group {}", group.0)
        }
        Record::BeginReassignment { index, to, .. } => format!("reassign t-{index} to {}", to.0),
        Record::SealReassignment { index, .. } => format!("seal t-{index}"),
        Record::UnsealReassignment { index, .. } => format!("unseal t-{index}"),
        Record::CancelReassignment { index, .. } => format!("cancel t-{index}"),
        Record::FinishReassignment { index, partition, .. } => {
            let (group, base) = (partition.group.0, partition.epoch_base);
            format!("group {group} adopts t-{index} with epoch base {base}")
        }
        other => format!("{other:?}"),
    }
}
