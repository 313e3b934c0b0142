//! Every pair of five nodes is lost. `LOST_PAIR_ROUNDS` repeats the tests with further seeds.

use super::form_planned;
use crate::cluster::lost_replicas::pairs::{Course, Loss, MACHINES, NODES, VOTERS};
use crate::cluster::plan::Plan;
use crate::cluster::{Feature, Features};
use runtime::sim::World;

fn assert_recovers(course: Course) {
    let rounds = std::env::var("LOST_PAIR_ROUNDS").map_or(1, |it| it.parse().expect("a number"));
    let pairs = (0..NODES).flat_map(|second| (0..second).map(move |first| [first, second]));
    let cases = Vec::from_iter(pairs.flat_map(|lost| [(lost, false), (lost, true)]));
    let (seeds, mut failures) = ((course as u64..).step_by(3), Vec::new());
    for (seed, (lost, has_dedicated_controllers)) in seeds.zip(cases.repeat(rounds)) {
        let world = World::with_seed(seed);
        let drawn = Plan::draw(&world, Features::of(&[Feature::Tiered]));
        let extent_bytes_min = (drawn.choice("extents", 3) == 0).then_some(1);
        let plan =
            Plan { nodes: MACHINES, voters: VOTERS, racks: false, extent_bytes_min, ..drawn };
        let (cluster, _) = form_planned(&world, plan);
        let loss = Loss { cluster: cluster.clone(), lost, has_dedicated_controllers, course };
        let result = world.run(loss.run());
        raft_group::observer::observe(None);
        (0..MACHINES).for_each(|index| cluster.check_last_exit(index));
        for failure in result.err().into_iter().chain(cluster.violations.take()) {
            failures.push(format!("{seed}, {lost:?}, {has_dedicated_controllers}: {failure}"));
        }
    }
    assert!(failures.is_empty(), "by seed, pair and dedicated controllers: {failures:#?}");
}

#[test]
fn any_two_hung_nodes_are_given_up_and_exit_when_they_resume() {
    assert_recovers(Course::Hung);
}

#[test]
fn any_two_nodes_are_given_up_after_all_have_lost_power() {
    assert_recovers(Course::PowerCut);
}

#[test]
fn an_interrupted_recovery_from_any_two_nodes_is_completed_by_the_next() {
    assert_recovers(Course::Interrupted);
}

#[test]
fn any_two_nodes_are_installed_again_under_their_ids_and_stay_out_once_removed() {
    assert_recovers(Course::Reinstalled);
}
