//! Apache Kafka from its published jars, combined brokers and controllers (KRaft).
//!
//! `KAFKA_LIBS` names a directory of jars; without it Maven fetches them once into the user's cache
//! using `benches/kafka/pom.xml`. `KAFKA_OPTS` replaces the JVM options. The defaults are those of
//! Kafka's start script with a fixed heap: 1 GiB, or 512 MiB per broker in a cluster.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use testkit::Member;

use super::kafka_threads::KafkaThreads;
use super::place::Place;
use super::programs::{cache_dir, pinned};
use super::system::DELETE_DELAY;

const VERSION: &str = "4.3.1";
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";
const JVM: &str = "-server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
                   -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent";
/// By default Kafka removes no files in its first 30 seconds.
const FIRST_TASK_DELAY: &str = "log.initial.task.delay.ms=500\n";

fn own_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("kafka")
}

fn jvm_options(nodes: usize) -> String {
    let heap = if nodes == 1 { "-Xms1g -Xmx1g" } else { "-Xms512m -Xmx512m" };
    std::env::var("KAFKA_OPTS").unwrap_or_else(|_| format!("{JVM} {heap}"))
}

fn libs() -> PathBuf {
    if let Some(libs) = std::env::var_os("KAFKA_LIBS") {
        return PathBuf::from(libs);
    }
    cache_dir().join(format!("kafka-{VERSION}"))
}

pub fn fetch() -> Result<PathBuf> {
    let libs = libs();
    // The number changes with the list in `pom.xml`, so that an older cache is completed.
    let complete = libs.join(".complete-2");
    if complete.exists() || std::env::var_os("KAFKA_LIBS").is_some() {
        return Ok(libs);
    }
    std::fs::create_dir_all(&libs)?;
    eprintln!("fetching Apache Kafka {VERSION} with Maven (once)");
    let status = Command::new("mvn")
        .args(["-q", "-B", "-f"])
        .arg(own_dir().join("pom.xml"))
        .args(["dependency:copy-dependencies", "-DincludeScope=runtime"])
        .arg(format!("-DoutputDirectory={}", libs.display()))
        .status()
        .context("Maven (mvn) is needed to fetch Apache Kafka")?;
    if !status.success() {
        bail!("Maven could not fetch Apache Kafka: {status}");
    }
    std::fs::write(complete, "")?;
    Ok(libs)
}

pub fn describe(nodes: usize, threads: KafkaThreads) -> String {
    let java = Command::new("java").arg("-version").output();
    let java =
        java.map(|out| String::from_utf8_lossy(&out.stderr).lines().next().map(str::to_owned));
    let java = java.ok().flatten().unwrap_or_default();
    let threads = match threads {
        KafkaThreads::Fitted => {
            format!("fitted threads: {}", threads.properties().trim_end().replace('\n', " "))
        }
        _ => format!("{} threads", threads.name()),
    };
    let options = jvm_options(nodes);
    format!("Apache Kafka {VERSION} (KRaft, {nodes} node(s)), {java}, {options}, {threads}")
}

/// A command that runs a Kafka main class with these JVM options.
pub fn java(main: &str, options: &str) -> Result<Command> {
    let mut command = Command::new("java");
    let log4j = own_dir().join("log4j2.properties");
    command
        .args(options.split_whitespace())
        .arg(format!("-Dlog4j2.configurationFile={}", log4j.display()))
        .arg("-cp")
        .arg(fetch()?.join("*"))
        .arg(main);
    Ok(command)
}

/// Prepares a node, and returns the command that starts it.
pub fn format(member: &Member, members: &[Member], place: &Place) -> Result<Command> {
    std::fs::create_dir_all(member.data())?;
    let properties = member.kafka_properties(&testkit::voters(members));
    let internal = testkit::internal_topics(members.len(), 1);
    let settings = [DELETE_DELAY, FIRST_TASK_DELAY, &place.kafka_threads.properties()].concat();
    member.configure(&(properties + &internal + &settings))?;
    let output =
        java("kafka.tools.StorageTool", "-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1")?
            .args(["format", "-t", CLUSTER_ID, "-c"])
            .arg(member.config_file())
            .output()
            .context("java is needed to run Apache Kafka")?;
    if !output.status.success() {
        bail!("Kafka's format failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    let java = java("kafka.Kafka", &jvm_options(members.len()))?;
    let mut command = pinned(&place.broker_cpus, false);
    command.arg(java.get_program()).args(java.get_args());
    command.arg(member.config_file());
    Ok(command)
}
