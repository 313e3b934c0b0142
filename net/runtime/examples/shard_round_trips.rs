//! Measures the round trip between shards.
//!
//! `cargo run --release -p runtime --example shard_round_trips`
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "a benchmark")]

fn main() {
    #[cfg(not(simulation))]
    measure::all();
    #[cfg(simulation)]
    println!("nothing to measure in virtual time");
}

#[cfg(not(simulation))]
mod measure {
    use std::time::Duration;

    use runtime::shards::{self, Context, Options, ShardId};
    use runtime::time::Instant;

    pub fn all() {
        for (name, spin) in [("parked", 0), ("spinning", 50)] {
            for burst in [1, 64] {
                let opts = Options {
                    count: 2,
                    pin: runtime::shards::Pinning::Always,
                    spin: Duration::from_micros(spin),
                    ..Options::default()
                };
                shards::run(opts, move |cx| round_trips(cx, name, burst)).expect("two shards");
            }
        }
    }

    async fn round_trips(cx: Context<u32>, name: &str, burst: u32) {
        let other = ShardId(1 - cx.id.0);
        let mut times = Vec::new();
        for _ in 0..20_000 / burst {
            if cx.id == ShardId(0) {
                let begin = Instant::now();
                for n in 0..burst {
                    cx.mailbox.send(other, n);
                }
                for _ in 0..burst {
                    cx.mailbox.recv().await;
                }
                times.push(begin.elapsed());
            } else {
                for _ in 0..burst {
                    let (from, n) = cx.mailbox.recv().await;
                    cx.mailbox.send(from, n);
                }
            }
        }
        if cx.id == ShardId(0) {
            report(&format!("round trip of {burst} between {name} shards"), times);
        }
    }

    fn report(what: &str, mut times: Vec<Duration>) {
        times.sort_unstable();
        let at = |q: f64| times[((times.len() - 1) as f64 * q) as usize];
        println!(
            "{what:<52} n {:>6}  p50 {:>9.1?}  p99 {:>9.1?}  p99.9 {:>9.1?}",
            times.len(),
            at(0.5),
            at(0.99),
            at(0.999)
        );
    }
}
