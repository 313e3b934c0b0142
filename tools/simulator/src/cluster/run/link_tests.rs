//! Scripted scenarios with links.

use super::form;
use crate::cluster::link::stale_broker;
use crate::cluster::{Feature, Features};
use runtime::sim::World;
use runtime::time::timeout;
use std::time::Duration;

#[test]
fn a_promotion_does_not_rely_on_a_source_broker_with_stale_metadata() {
    let run_if_it_fits = |seed: &u64| {
        let world = World::with_seed(*seed);
        let (cluster, _) = form(&world, Features::of(&[Feature::Access]));
        let (plan, run) = (&cluster.plan, cluster.clone());
        let fits = plan.nodes == 3 && plan.voters == 3 && plan.loss == 0.0;
        if fits {
            let scenario =
                async { timeout(Duration::from_secs(300), stale_broker::run(run)).await };
            let has_ended = cluster.world.run(scenario).is_ok();
            assert!(has_ended, "seed {seed}: {}", cluster.last_missing.take());
        }
        raft_group::observer::observe(None);
        fits
    };
    assert_eq!((1..100).filter(run_if_it_fits).take(3).count(), 3);
}
