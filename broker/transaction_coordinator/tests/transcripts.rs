//! Scenarios as transcripts: each `>` line is a command, and the lines below it are its effects.
//!
//! All commands concern the transactional id `x` and partitions of the topic `t`. A producer is
//! written `id/epoch`; `v1` is the classic protocol and `v2` the one with epoch bumps. Responses are
//! numbered by request if they are delayed.

use std::fmt::Write;
use std::sync::Arc;

use coordinator_core::{Producer, RequestToken};
use transaction_coordinator::*;

use crate::world::{World, partitions};

fn producer(text: &str) -> Producer {
    let (id, epoch) = text.split_once('/').expect("id/epoch");
    Producer { id: id.parse().expect("an id"), epoch: epoch.parse().expect("an epoch") }
}

fn show(producer: Producer) -> String {
    format!("{}/{}", producer.id, producer.epoch)
}

fn indexes(partitions: &Partitions) -> Vec<i32> {
    partitions.values().flatten().copied().collect()
}

fn operation(words: &[&str]) -> Option<Operation> {
    let protocol = |word: &str| if word == "v2" { Protocol::EpochBump } else { Protocol::Classic };
    let list = |words: &[&str]| partitions(words.iter().map(|it| it.parse().expect("an index")));
    Some(match *words {
        ["init", timeout_ms, ref expected @ ..] => Operation::InitProducerId {
            timeout_ms: timeout_ms.parse().expect("a timeout"),
            expected: expected.first().map(|it| producer(it)),
        },
        ["add", version, who, ref rest @ ..] => Operation::AddPartitions {
            producer: producer(who),
            partitions: list(rest),
            protocol: protocol(version),
        },
        ["verify", who, ref rest @ ..] => {
            Operation::VerifyPartitions { producer: producer(who), partitions: list(rest) }
        }
        [verb @ ("commit" | "abort"), version, who] => Operation::End {
            producer: producer(who),
            is_commit: verb == "commit",
            protocol: protocol(version),
        },
        _ => return None,
    })
}

fn execute(world: &mut World, words: &[&str]) -> Option<RequestToken> {
    match *words {
        ["describe"] => return Some(world.request(Request::Describe("x".into()))),
        ["list", ref filters @ ..] => {
            let mut filter = ListFilter::default();
            for (key, value) in filters.iter().filter_map(|it| it.split_once('=')) {
                let states = TransactionState::ALL.into_iter().filter(|it| it.name() == value);
                match key {
                    "state" => filter.states = Some(states.collect()),
                    "producer" => filter.producer_ids = Some(value.parse().into_iter().collect()),
                    _ => filter.duration_ms = value.parse().ok(),
                }
            }
            return Some(world.request(Request::List(Arc::new(filter))));
        }
        ["hold", "log"] => world.holds_log = true,
        ["hold", "markers"] => world.holds_markers = true,
        ["release", "log"] => {
            world.holds_log = false;
            world.commit_log();
        }
        ["release", "markers"] => {
            world.holds_markers = false;
            world.write_markers();
        }
        ["fail", "log"] => world.fail_log(),
        ["exhaust", "ids"] => world.next_producer_id = None,
        ["depose"] => world.is_deposed = true,
        ["restart"] => world.restart(),
        ["epoch", epoch] => world.skip_to_epoch(epoch.parse().expect("an epoch")),
        ["wait", ms] => world.wait(ms.parse().expect("milliseconds")),
        _ => {
            let operation = operation(words).unwrap_or_else(|| panic!("bad command {words:?}"));
            return Some(world.request(Request::Operate("x".into(), operation)));
        }
    }
    None
}

fn describe(response: Response) -> String {
    match response {
        Ok(Reply::Producer(producer)) => show(producer),
        Ok(Reply::Described(it)) => {
            format!("{} {} {:?}", it.state.name(), show(it.producer), indexes(&it.partitions))
        }
        Ok(Reply::Listed(listed)) => format!("{} listed", listed.len()),
        Ok(reply) => format!("{reply:?}"),
        Err(error) => format!("{error:?}"),
    }
}

fn check(transcript: &str) {
    let mut world = World::new(Settings::default());
    let mut actual = String::new();
    for line in transcript.lines().filter(|line| !line.starts_with("  ")) {
        writeln!(actual, "{line}").unwrap();
        let Some(command) = line.strip_prefix("> ") else { continue };
        let token = execute(&mut world, &command.split(' ').collect::<Vec<_>>());
        if let Some(token) = token.filter(|it| world.responses.iter().all(|(of, _)| of != it)) {
            writeln!(actual, "  #{} waits", token.0).unwrap();
        }
        for markers in world.written_markers.drain(..) {
            let verb = if markers.is_commit { "commit" } else { "abort" };
            let (producer, indexes) = (show(markers.producer), indexes(&markers.partitions));
            writeln!(actual, "  markers: {verb} {producer} {indexes:?}").unwrap();
        }
        for (of, response) in world.responses.drain(..) {
            let number = if Some(of) == token { String::new() } else { format!("#{} ", of.0) };
            writeln!(actual, "  {number}{}", describe(response)).unwrap();
        }
    }
    assert!(actual == transcript, "the coordinator produced:\n{actual}");
}

macro_rules! transcripts {
    ($($name:ident,)*) => {$(
        #[test]
        fn $name() {
            check(include_str!(concat!("transcripts/", stringify!($name), ".txt")));
        }
    )*};
}

transcripts! {
    classic_transactions_keep_their_epoch,
    every_transaction_bumps_the_epoch,
    a_new_producer_fences_the_old_one,
    the_next_transaction_waits_for_the_markers,
    a_new_coordinator_resumes_the_markers,
    failed_appends_are_undone,
    transactions_time_out_and_ids_expire,
    exhausted_epochs_get_a_new_producer_id,
    a_deposed_coordinator_reports_nothing_stale,
}
