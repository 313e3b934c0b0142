//! Random interleavings of requests, commits, failures and restarts.

use std::collections::BTreeMap;

use coordinator_core::{Producer, RequestToken};
use proptest::prelude::*;
use transaction_coordinator::*;

use crate::world::{World, partitions};

/// Two competing producers that use the protocol with epoch bumps, and what they were promised.
struct Scenario {
    world: World,
    producers: [Producer; 2],
    sent: BTreeMap<RequestToken, (usize, Operation)>,
    /// Acknowledged partitions and outcomes, by the producer epoch of their transaction.
    added: Vec<(Producer, i32)>,
    outcomes: Vec<(Producer, bool)>,
}

impl Scenario {
    fn step(&mut self, action: u8, client: usize, partition: i32) {
        let (producer, protocol) = (self.producers[client], Protocol::EpochBump);
        let operation = match action {
            0 => Operation::InitProducerId { timeout_ms: 15_000, expected: None },
            1 => Operation::InitProducerId { timeout_ms: 15_000, expected: Some(producer) },
            2..=5 => {
                Operation::AddPartitions { producer, partitions: partitions([partition]), protocol }
            }
            6..=8 => Operation::End { producer, is_commit: action != 8, protocol },
            9..=14 => return self.world.commit_log(),
            15 | 16 => return self.world.write_markers(),
            17 => return self.world.fail_log(),
            18 => return self.world.restart(),
            _ => return self.world.wait(10_000),
        };
        let token = self.world.request(Request::Operate("x".into(), operation.clone()));
        self.sent.insert(token, (client, operation));
    }

    fn receive(&mut self) {
        for (token, response) in self.world.responses.drain(..) {
            let (client, operation) = self.sent.remove(&token).expect("one response per request");
            if let Ok(Reply::Producer(producer)) = response {
                self.producers[client] = producer;
            }
            match operation {
                _ if response.is_err() => {}
                Operation::AddPartitions { producer, partitions, .. } => {
                    self.added.push((producer, partitions[0].1));
                }
                Operation::End { producer, is_commit, .. } => {
                    self.outcomes.push((producer, is_commit));
                }
                _ => {}
            }
        }
    }

    fn markers_of(&self, producer: Producer) -> Vec<&Markers> {
        let bumped = Producer { epoch: producer.epoch + 1, ..producer };
        self.world.written_markers.iter().filter(|it| it.producer == bumped).collect()
    }
}

proptest! {
    #[test]
    fn every_transaction_ends_with_one_outcome_on_all_its_partitions(
        steps in prop::collection::vec((0..20u8, 0..2usize, 0..4i32), 0..200),
    ) {
        let mut world = World::new(Settings::default());
        prop_assert!(world.init("x").is_ok());
        (world.holds_log, world.holds_markers) = (true, true);
        let producers = [Producer { id: 1, epoch: 0 }; 2];
        let mut scenario =
            Scenario { world, producers, sent: BTreeMap::new(), added: vec![], outcomes: vec![] };
        for (action, client, partition) in steps {
            scenario.step(action, client, partition);
            scenario.receive();
        }
        (scenario.world.holds_log, scenario.world.holds_markers) = (false, false);
        scenario.world.commit_log();
        scenario.world.wait(120_000);
        scenario.receive();
        prop_assert_eq!(scenario.world.coordinator.stats().open_transactions, 0);
        for (producer, partition) in &scenario.added {
            let markers = scenario.markers_of(*producer);
            prop_assert!(!markers.is_empty(), "the transaction of {producer:?} hangs");
            for written in &markers {
                prop_assert!(written.partitions["t"].contains(partition));
                prop_assert_eq!(written.is_commit, markers[0].is_commit);
            }
        }
        for (producer, is_commit) in &scenario.outcomes {
            let markers = scenario.markers_of(*producer);
            prop_assert!(!markers.is_empty() && markers.iter().all(|it| it.is_commit == *is_commit));
        }
    }
}
