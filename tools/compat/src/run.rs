//! Selects the suites, runs them concurrently and summarizes their results.

use crate::args::{Args, Broker};
use crate::cache::Cache;
use crate::clients::{CLIENTS, Client, java_program};
use crate::jars::Jars;
use crate::node::Brokers;
use crate::outcome::{Kind, Outcome, Report};
use crate::program::Program;
use crate::scenarios::{self, Bench};
use crate::{
    cluster_tools, debezium, differential, exactly_once, failover, group_protocols, matrix,
    own_client, quick_start, registry, segment_files, share_groups, tools, transaction_tools,
};
use anyhow::{Context, Result};
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Mutex;

/// A suite is a client with all its scenarios, or a list of checks around Kafka's own programs.
#[derive(Clone, Copy)]
enum Suite {
    Client(&'static Client),
    List { name: &'static str, title: &'static str, run: fn(&Suites, &mut Report) -> Result<()> },
}

const EXACTLY_ONCE: Suite = Suite::List {
    name: "exactly-once",
    title: "Exactly once under kill -9",
    run: exactly_once::run,
};

const GROUP_PROTOCOLS: Suite = Suite::List {
    name: "group-protocols",
    title: "Consumer and streams protocols",
    run: group_protocols::run,
};
const SHARE_GROUPS: Suite =
    Suite::List { name: "share-groups", title: "Share groups", run: share_groups::run };
const NEXT_RELEASE: Suite = Suite::List {
    name: "next-release",
    title: "Tools, consumers and Streams of Kafka 4.4.0",
    run: crate::next_release::run,
};
const NEXT_CLIENTS: Suite = Suite::List {
    name: "next-release-clients",
    title: "Java client and exactly once with Kafka 4.4.0",
    run: crate::next_release::run_clients,
};

/// Suites for a single node: its segment files and the everyday tools.
const LISTS: [Suite; 12] = [
    Suite::List {
        name: "access-tools",
        title: "Apache Kafka's tools for ACLs, users, tokens and quotas",
        run: crate::access_tools::run,
    },
    Suite::List { name: "mirror-maker", title: "MirrorMaker 2", run: crate::mirror_maker::run },
    EXACTLY_ONCE,
    Suite::List { name: "schema-registry", title: "Schema registry", run: registry::run },
    Suite::List {
        name: "http-gateway",
        title: "HTTP gateway with curl and OpenTelemetry",
        run: crate::http_gateway::run,
    },
    Suite::List { name: "debezium", title: "Debezium", run: debezium::run },
    Suite::List {
        name: "transaction-tools",
        title: "Tools for transactions",
        run: transaction_tools::run,
    },
    Suite::List {
        name: "secured-clients",
        title: "SASL_SSL and client certificates",
        run: crate::secured_clients::run,
    },
    Suite::List { name: "millrace-client", title: "`millrace` as a client", run: own_client::run },
    Suite::List {
        name: "kafka-tools",
        title: "Apache Kafka's command-line tools",
        run: tools::run,
    },
    Suite::List { name: "segment-files", title: "Segment files", run: segment_files::run },
    Suite::List { name: "quick-start", title: "Kafka's quick start", run: quick_start::run },
];

/// Suites for a cluster.
const CLUSTER_LISTS: [Suite; 5] = [
    EXACTLY_ONCE,
    Suite::List { name: "millrace-client", title: "`millrace` as a client", run: own_client::run },
    Suite::List {
        name: "kafka-tools",
        title: "Apache Kafka's command-line tools",
        run: tools::run,
    },
    Suite::List {
        name: "cluster-tools",
        title: "Apache Kafka's tools for clusters",
        run: cluster_tools::run,
    },
    Suite::List {
        name: "next-release-cluster",
        title: "Kafka 4.4.0's tools for clusters",
        run: crate::next_release::run_cluster_tools,
    },
];

/// State shared by all suites.
pub struct Suites {
    pub brokers: Brokers,
    pub jars: Jars,
    pub cache: Cache,
}

impl Suite {
    fn name(&self) -> &'static str {
        match self {
            Suite::Client(client) => client.name,
            Suite::List { name, .. } => name,
        }
    }

    fn run(&self, suites: &Suites) -> Report {
        let (mut report, done) = match self {
            Suite::Client(client) => {
                let title = client.full_title().unwrap_or_else(|_| client.title.to_owned());
                let mut report = Report::new(client.name, &title, Kind::Client);
                let program = client.install(&suites.cache);
                let done = program.and_then(|it| run_client(client, it, suites, &mut report));
                (report, done)
            }
            Suite::List { name, title, run } => {
                let mut report = Report::new(name, title, Kind::List);
                let done = run(suites, &mut report);
                (report, done)
            }
        };
        if let Err(error) = done {
            report.note("the suite itself", Err(error));
        }
        report
    }
}

pub fn run_client(
    client: &Client,
    program: Program,
    suites: &Suites,
    report: &mut Report,
) -> Result<()> {
    let mut node = suites.brokers.fresh()?;
    let fallback = java_program(&suites.jars);
    scenarios::run(&Bench { client, program: &program, fallback: &fallback, node: &node }, report);
    if suites.brokers.nodes > 1 {
        let (program, fallback, node) = (&program, &fallback, &mut node);
        let millrace = &suites.brokers.millrace;
        failover::run(failover::Victim { client, program, fallback, node, millrace }, report);
    }
    node.check_alive()
}

fn chosen(args: &Args) -> Vec<Suite> {
    // Start the lists first: they take the longest.
    let lists = if args.nodes > 1 { CLUSTER_LISTS.to_vec() } else { LISTS.to_vec() };
    let lists =
        lists.into_iter().chain([GROUP_PROTOCOLS, SHARE_GROUPS, NEXT_RELEASE, NEXT_CLIENTS]);
    let all = lists.into_iter().chain(CLIENTS.iter().map(Suite::Client));
    all.filter(|suite| {
        args.only.is_empty() || args.only.iter().any(|only| suite.name().contains(only.as_str()))
    })
    .collect()
}

pub fn run(args: &Args) -> Result<bool> {
    let chosen = chosen(args);
    if args.list {
        chosen.iter().for_each(|suite| println!("{}", suite.name()));
        return Ok(true);
    }
    testkit::stop_children_when_interrupted()?;
    let cache = Cache::open()?;
    let jars = Jars::install(&cache)?;
    let brokers = Brokers {
        kind: args.broker,
        bootstrap: args.bootstrap.clone(),
        nodes: usize::from(args.nodes),
        shards: args.shards,
        keep: args.keep,
        millrace: binary(),
        jars: Some(jars.clone()),
    };
    if args.acls {
        return crate::access_differential::run(&brokers, &jars);
    }
    if args.differential {
        return differential::run(&brokers, &jars, args.seed, &args.only);
    }
    let suites = Suites { brokers, jars, cache };
    install(&chosen, &suites.cache);
    let reports = run_all(chosen, &suites, args.jobs.max(1));
    matrix::save(args.broker, suites.brokers.nodes, &reports, args.update)?;
    print_summary(args.broker, suites.brokers.nodes, &reports)
}

/// The binary that `cargo xtask compat` has built, or the release build of this checkout.
fn binary() -> PathBuf {
    std::env::var_os("MILLRACE_BIN")
        .map_or_else(|| matrix::root().join("target/release/millrace"), PathBuf::from)
}

/// Installs clients sequentially, because several share a folder. A failure is reported again when
/// the client's suite runs.
fn install(chosen: &[Suite], cache: &Cache) {
    for suite in chosen {
        if let Suite::Client(client) = suite
            && let Err(error) = client.install(cache)
        {
            eprintln!("{}: {error:#}", client.name);
        }
    }
}

fn run_all(chosen: Vec<Suite>, suites: &Suites, jobs: usize) -> Vec<Report> {
    let order: Vec<&str> = chosen.iter().map(Suite::name).collect();
    let open = Mutex::new(VecDeque::from_iter(&chosen));
    let done = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                let next =
                    || open.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).pop_front();
                while let Some(suite) = next() {
                    let report = suite.run(suites);
                    done.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).push(report);
                }
            });
        }
    });
    let mut reports: Vec<Report> =
        done.into_inner().unwrap_or_else(|poisoned| poisoned.into_inner());
    reports.sort_by_key(|report| order.iter().position(|name| *name == report.suite));
    reports
}

/// Prints the failures and the totals. A scenario that also fails on Apache Kafka is the client's
/// fault and is not counted.
fn print_summary(broker: Broker, nodes: usize, reports: &[Report]) -> Result<bool> {
    let reference = matrix::reference(nodes).context("cannot load Apache Kafka's results")?;
    let (mut passed, mut failed) = (0, 0);
    for report in reports {
        for scenario in &report.scenarios {
            match &scenario.outcome {
                Outcome::Passed => passed += 1,
                Outcome::Absent => {}
                Outcome::Failed(why)
                    if broker != Broker::Kafka
                        && matrix::fails_on_kafka(&reference, report, scenario) =>
                {
                    println!("as on Kafka: {} {}: {why}", report.suite, scenario.name);
                }
                Outcome::Failed(why) => {
                    failed += 1;
                    println!("FAILED: {} {}: {why}", report.suite, scenario.name);
                }
            }
        }
    }
    println!("{passed} passed, {failed} failed");
    Ok(failed == 0)
}
