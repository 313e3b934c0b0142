//! What the metrics cost a node with many topics and as many consumer groups.
//!
//! Each group lags by one record in a topic of its own, so every series has a value and every group
//! needs a timestamp.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::{ApiVersionsRequest, GroupId, OffsetCommitRequest, TopicName};

use crate::results::Sample;
use crate::scenarios::writes::unbatched;
use crate::stage::{STALLS, Settings, Stage, for_each_size};
use crate::systems::{Cluster, Durability, Place, System};
use crate::wire::{Admin, text};

const COUNT: i32 = 10_000;
const COUNT_QUICK: i32 = 1_000;
const SCRAPES: u32 = 20;
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
/// Longer than the checkpoint interval: the checkpoint of the new topics is not measured.
const PAUSE_AFTER_SETUP: Duration = Duration::from_secs(15);
const PING_INTERVAL: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let counts = settings.sizes(&[COUNT_QUICK], &[COUNT]);
    for_each_size(place, counts, |cluster, count| measure(cluster, count, settings))
}

fn measure(cluster: &Cluster, count: usize, settings: &Settings) -> Result<Sample> {
    let mut admin = cluster.ready()?;
    populate(&mut admin, count)?;
    sleep(PAUSE_AFTER_SETUP);
    let point = format!("{count} topics and groups");
    let mut sample = Sample::new(&point, System::Millrace, Durability::Synced);

    let mut times = Vec::new();
    let start = cluster.snapshot();
    for _ in 0..SCRAPES {
        let began = Instant::now();
        cluster.scrape()?;
        times.push(began.elapsed());
    }
    sample.usage = start.until(&cluster.snapshot());
    times.sort();
    sample.set("scrape p50", times[times.len() / 2].as_secs_f64() * 1e3);
    sample.set("scrape max", times[times.len() - 1].as_secs_f64() * 1e3);
    sample.set("CPU per scrape", sample.usage.broker_cpu_s * 1e3 / f64::from(SCRAPES));

    let (before, stalls) = (cluster.scrape()?, cluster.metric(STALLS)?);
    let lagging = before.lines().filter(|it| it.starts_with("millrace_group_lag_seconds{")).count();
    ensure!(lagging == count, "{lagging} of {count} groups have a lag in seconds");
    let longest = while_scraping(cluster, Duration::ZERO, || longest_ping(&mut admin, settings))?;
    sample.set("request max, scraped", longest.as_secs_f64() * 1e3);
    sample.set("shard stalls", cluster.metric(STALLS)? - stalls);

    let mut stage = Stage::new(cluster, Durability::Synced, settings)?;
    let mut cpu_per_request = || -> Result<f64> {
        let load = unbatched::run(&mut stage)?;
        load[0].metrics.get("CPU per request").copied().context("no request was acknowledged")
    };
    sample.set("CPU per request", cpu_per_request()?);
    sample.set(
        "CPU per request, scraped",
        while_scraping(cluster, SCRAPE_INTERVAL, cpu_per_request)?,
    );
    Ok(sample)
}

fn populate(admin: &mut Admin, count: usize) -> Result<()> {
    admin.create_numbered(&Vec::from_iter(0..count), |_| vec![])?;
    admin.coordinator("group-0")?;
    for number in 0..count {
        let name = format!("topic-{number}");
        admin.produce_until_acknowledged(&name, 0, TIMEOUT)?;
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(&name)))
            .with_partitions(vec![OffsetCommitRequestPartition::default()]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(&format!("group-{number}"))))
            .with_topics(vec![topic]);
        let code = admin.call(9, &request)?.topics[0].partitions[0].error_code;
        ensure!(code == 0, "committing for group {number}: error {code}");
    }
    Ok(())
}

/// Runs `work` while another thread scrapes. The first scrape comes after a fifth of `interval`,
/// which is within the measured window of a load.
fn while_scraping<T>(
    cluster: &Cluster,
    interval: Duration,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let (working, done) = channel::<()>();
    scope(|threads| {
        let scraper = threads.spawn(move || -> Result<()> {
            let mut pause = interval / 5;
            while done.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                cluster.scrape()?;
                pause = interval;
            }
            Ok(())
        });
        let result = work();
        drop(working);
        scraper.join().map_err(|_| anyhow!("the scraping thread panicked"))??;
        result
    })
}

/// The longest round trip of a trivial request, which bounds how long the shard was held.
fn longest_ping(admin: &mut Admin, settings: &Settings) -> Result<Duration> {
    let (began, mut longest) = (Instant::now(), Duration::ZERO);
    while began.elapsed().as_secs_f64() < settings.seconds {
        let sent = Instant::now();
        admin.call(0, &ApiVersionsRequest::default())?;
        longest = longest.max(sent.elapsed());
        sleep(PING_INTERVAL);
    }
    Ok(longest)
}
