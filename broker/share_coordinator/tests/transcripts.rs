//! Transcript tests of the share partition: each file lists commands and their results.
//!
//! A line `> command` is executed; the lines below it are the output. A range is `A-B` or `A`.
//! - `set KEY VALUE`, `log RANGE...` (appends batches; a `!` prefix marks one as not deliverable)
//! - `fetch MEMBER [max=N] [exact] [batch=N]`, `ack MEMBER RANGE:TYPES...` (types by their initials:
//!   gap, accept, release, `x` for reject, `n` for renew), `close MEMBER`, `wait MS`
//! - `log-start OFFSET`, `dead-letters` (lists and archives them), `failover`
//!
//! The stored state is printed whenever its version changes. `UPDATE_TRANSCRIPTS=1` rewrites the
//! files.

use std::fmt::Write as _;

use share_coordinator::*;

pub const SETTINGS: PartitionSettings = PartitionSettings {
    lock_duration_ms: 30_000,
    delivery_count_limit: 5,
    record_locks_max: 2000,
    is_renew_enabled: true,
    has_dead_letter_topic: false,
};

struct Script {
    partition: SharePartition,
    stored: ShareState,
    stored_version: u64,
    log: Vec<FetchedBatch>,
    now_ms: i64,
    out: String,
}

fn range(text: &str) -> (i64, i64) {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    (first.parse().unwrap(), last.parse().unwrap())
}

impl Script {
    fn run(text: &str) -> String {
        let stored = ShareState::starting_at(0);
        let partition = SharePartition::new(&stored, SETTINGS);
        let (log, out) = (Vec::new(), String::new());
        let mut script = Script { partition, stored, stored_version: 0, log, now_ms: 0, out };
        testkit::transcript::replay(text, |words, out| {
            script.command(words);
            script.store();
            out.push_str(&std::mem::take(&mut script.out));
        })
    }

    fn command(&mut self, words: &[&str]) {
        match *words {
            ["set", key, value] => self.set(key, value.parse().unwrap()),
            ["log", ref batches @ ..] => self.log.extend(batches.iter().map(|text| {
                let (first_offset, last_offset) = range(text.trim_start_matches('!'));
                FetchedBatch { first_offset, last_offset, is_deliverable: !text.starts_with('!') }
            })),
            ["fetch", member, ref options @ ..] => self.fetch(member, options),
            ["ack", member, ref batches @ ..] => {
                if let Err(error) = self.acknowledge(member, batches) {
                    writeln!(self.out, "error: {error}").unwrap();
                }
            }
            ["close", member] => self.partition.release_member(member),
            ["wait", ms] => {
                self.now_ms += ms.parse::<i64>().unwrap();
                let is_due = self.partition.next_deadline().is_some_and(|at| at <= self.now_ms);
                assert_eq!(self.partition.expire_locks(self.now_ms) > 0, is_due);
            }
            ["log-start", offset] => self.partition.follow_log_start(offset.parse().unwrap()),
            ["dead-letters"] => {
                let letters: Vec<DeadLetters> = self.partition.dead_letters().collect();
                for it in &letters {
                    let cause = if it.is_exhausted { "exhausted" } else { "rejected" };
                    writeln!(self.out, "{}-{} {cause}", it.first_offset, it.last_offset).unwrap();
                }
                self.partition.archive(letters.iter().map(|it| (it.first_offset, it.last_offset)));
            }
            ["failover"] => {
                self.partition = SharePartition::new(&self.stored, self.partition.settings);
                self.stored_version = 0;
            }
            _ => panic!("unknown command {words:?}"),
        }
    }

    fn set(&mut self, key: &str, value: i16) {
        let settings = &mut self.partition.settings;
        match key {
            "delivery-limit" => settings.delivery_count_limit = value,
            "locks" => settings.record_locks_max = value.into(),
            "renew" => settings.is_renew_enabled = value == 1,
            "dead-letter-topic" => settings.has_dead_letter_topic = value == 1,
            _ => panic!("unknown setting {key}"),
        }
    }

    fn fetch(&mut self, member: &str, options: &[&str]) {
        let option = |name: &str| {
            options.iter().find_map(|it| it.strip_prefix(name)).map_or(500, |n| n.parse().unwrap())
        };
        let limits = AcquireLimits {
            records_max: option("max="),
            is_record_limit: options.contains(&"exact"),
            batch_size: option("batch="),
        };
        let Some(offset) = self.partition.fetch_offset() else {
            return writeln!(self.out, "window is full").unwrap();
        };
        let batches = self.log.iter().copied();
        let acquired = self.partition.acquire(&member.into(), offset, batches, limits, self.now_ms);
        let text = |it: &AcquiredRange| {
            format!("{}-{} x{}", it.first_offset, it.last_offset, it.delivery_count)
        };
        let ranges: Vec<String> = acquired.iter().map(text).collect();
        writeln!(self.out, "acquired [{}]", ranges.join(", ")).unwrap();
    }

    fn acknowledge(&mut self, member: &str, batches: &[&str]) -> Result<(), AcknowledgeError> {
        let mut acknowledgements = Acknowledgements::default();
        for (offsets, types) in batches.iter().map(|text| text.split_once(':').unwrap()) {
            let (first, last) = range(offsets);
            let code = |letter| "garxn".find(letter).map_or(9, |at| at as i8);
            let types: Vec<i8> = types.chars().map(code).collect();
            acknowledgements.push(first, last, &types, true)?;
        }
        self.partition.acknowledge(member, &acknowledgements, self.now_ms)
    }

    fn store(&mut self) {
        if self.partition.version() == self.stored_version {
            return;
        }
        self.stored_version = self.partition.version();
        self.stored = self.stored.merge(&self.partition.state());
        write!(self.out, "stored start={}", self.stored.start_offset).unwrap();
        for StateBatch { first_offset, last_offset, delivery } in &self.stored.batches {
            let Delivery { state, count } = delivery;
            write!(self.out, ", {first_offset}-{last_offset} {state:?} x{count}").unwrap();
        }
        self.out.push('\n');
    }
}

#[test]
fn every_transcript_replays() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/transcripts");
    let paths: Vec<_> = std::fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()).collect();
    assert!(!paths.is_empty());
    for path in paths {
        testkit::transcript::check(path.to_str().unwrap(), Script::run);
    }
}
