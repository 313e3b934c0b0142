//! Detects group leaders that have stopped announcing themselves to this node.
//!
//! Lives on: the metadata shard. Fencing needs a metadata majority and takes a session timeout, and
//! a group without a majority elects no successor, so the image can name a dead leader
//! indefinitely. Unless most voters are fenced, Metadata still names such a leader, because clients
//! may reach it when this node cannot; `metadata::staleness` draws the conclusions.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, LeaderAnnouncement, METADATA_GROUP, RaftGroupId};

/// Announcement rounds, of half a second each, after which a leader counts as silent.
const SILENT_ROUNDS: u32 = 6;

/// Rounds since the last announcement, for each data group that this node does not lead.
#[derive(Default)]
pub(crate) struct LeaderSilence(BTreeMap<RaftGroupId, u32>);

impl LeaderSilence {
    /// Notes announcements from another node.
    pub fn note_announced(&mut self, announced: &[LeaderAnnouncement]) {
        for led in announced {
            self.0.remove(&RaftGroupId(led.group));
        }
    }

    /// Notes that the node which relays announcements hears from all leaders but those of `silent`.
    pub fn note_announced_except(&mut self, silent: &BTreeSet<RaftGroupId>) {
        self.0.retain(|group, _| silent.contains(group));
    }

    /// Counts one round, and returns the groups whose leader is silent.
    pub fn end_round(&mut self, image: &Image) -> BTreeSet<RaftGroupId> {
        let remote = image.groups.iter().filter(|(group, view)| {
            **group != METADATA_GROUP && !view.voters.is_empty() && view.leader != Some(image.node)
        });
        let rounds = |group| self.0.get(group).map_or(1, |rounds| rounds.saturating_add(1));
        self.0 = remote.map(|(group, _)| (*group, rounds(group))).collect();
        let silent = self.0.iter().filter(|(_, rounds)| **rounds > SILENT_ROUNDS);
        silent.map(|(group, _)| *group).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use metadata::MetadataRecord;
    use metadata::NodeId;

    #[test]
    fn only_a_remote_leader_that_stops_announcing_is_silent() {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let led = |id| LeaderAnnouncement {
            group: id as u64,
            leader: Some(NodeId(id)),
            term: 2,
            isr: None,
        };
        for id in 1..=3 {
            let (group, voters) = (RaftGroupId(id as u64), vec![NodeId(id)]);
            image.apply(&MetadataRecord::CreateRaftGroup { group, voters }).unwrap();
            image.note_leader(led(id));
        }
        let mut silence = LeaderSilence::default();
        for _ in 0..SILENT_ROUNDS {
            assert!(silence.end_round(&image).is_empty());
            silence.note_announced(&[led(2)]);
        }
        assert_eq!(silence.end_round(&image), [RaftGroupId(3)].into());
        silence.note_announced(&[led(3)]);
        assert!(silence.end_round(&image).is_empty());
    }
}
