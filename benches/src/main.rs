//! Compares Millrace with Apache Kafka, or with another build of itself.
//!
//! A single process pins itself to the load CPU and starts brokers on the broker CPUs. See
//! `docs/internals/benchmarking.md` for the method, and `cargo xtask bench --help` for
//! options.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a load generator lives outside every shard and measures real time and processes"
)]

mod clients;
mod clock;
mod device;
mod driver;
mod host;
mod limits;
mod load;
mod loopback;
mod options;
mod report;
mod results;
mod scenarios;
mod stage;
mod system_calls;
mod systems;
mod wire;

use anyhow::Result;
use clap::Parser;

fn main() -> Result<()> {
    let args = options::Args::parse();
    if args.list {
        for it in scenarios::SCENARIOS {
            println!("{:18} {:3}  {}", it.name, it.number, it.about);
        }
        return Ok(());
    }
    if let Some(json) = &args.redraw {
        return report::redraw(json, &args.out);
    }
    let data = args.data.clone().unwrap_or_else(std::env::temp_dir);
    let home = tempfile::Builder::new().prefix("millrace-bench-").tempdir_in(&data)?;
    let plan = driver::Plan::new(&args, home.path())?;
    host::pin_to(args.load_cpu)?;
    raise_open_files();
    driver::run_plan(&plan)
}

/// Kafka keeps three files open per partition; children inherit the limit.
fn raise_open_files() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let old = getrlimit(Resource::Nofile);
    let wanted = Some(200_000);
    // Root may exceed the hard limit; other users fall back to it.
    let raised = Rlimit { current: wanted, maximum: wanted.max(old.maximum) };
    if setrlimit(Resource::Nofile, raised).is_err() {
        let _ = setrlimit(Resource::Nofile, Rlimit { current: old.maximum, maximum: old.maximum });
    }
}
