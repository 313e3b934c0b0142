//! `millrace backup now|status|list|purge`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use client::{
    BackupMode, Client, ClientError, ErrorCode, PartitionBackup, Partitions, RemoteStore,
    TopicOffsets, UploadLoss,
};
use serde_json::json;

use crate::backup_points::{self, UNCHECKED};
use crate::backup_purge;
use crate::backup_secrets;
use crate::backup_survey::BackupSurvey;
use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::output::{self, number_or_dash};
use crate::position;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const INCOMPLETE: &str = "the backup is not complete";
/// The restore points that `backup now` makes until compaction or retention spares one.
const POINTS_MAX: usize = 10;
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Upload the records of tiered and backed-up topics, the group offsets and the settings, and wait
    #[command(after_help = examples!("millrace backup now", "millrace backup now --topic orders"))]
    Now {
        /// Upload the records of only this topic; repeatable
        #[arg(long = "topic", value_name = "TOPIC")]
        topics: Vec<String>,
        /// Give up waiting after this long; the uploads go on
        #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = position::duration)]
        timeout: Duration,
        #[command(flatten)]
        connect: Connect,
    },
    /// Show for each topic how much a restore would lack
    #[command(after_help = examples!("millrace backup status", "millrace backup status -o json"))]
    Status {
        /// Give up waiting for the leaders to check the store after this long
        #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = position::duration)]
        timeout: Duration,
        #[command(flatten)]
        connect: Connect,
    },
    /// List the restore points with what they lack, and the deleted topics that can still be restored
    #[command(after_help = examples!("millrace backup list", "millrace backup list -o json"))]
    List {
        #[command(flatten)]
        connect: Connect,
    },
    /// Erase a deleted topic, or a topic's deleted records, from the store now
    #[command(after_help = examples!("millrace backup purge orders"))]
    Purge {
        /// The topic; if it exists, the backup of its present records stays
        topic: String,
        /// If several deleted topics had this name, purge them all
        #[arg(long)]
        all: bool,
        /// Give up waiting after this long
        #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = position::duration)]
        timeout: Duration,
        #[command(flatten)]
        connect: Connect,
    },
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Now { topics, timeout, connect } => now(&connect, &topics, timeout),
        Command::Status { timeout, connect } => status(&connect, timeout),
        Command::List { connect } => {
            let found = backup_points::fetch(&mut connect.client()?, 0, &[])?;
            backup_points::print(found, connect.output == Output::Json)
        }
        Command::Purge { topic, all, timeout, connect } => {
            backup_purge::run(&connect, &topic, all, timeout)
        }
    }
}

/// Makes the leaders look for objects that the store has lost.
#[derive(Clone, Copy)]
pub(crate) struct Check<'a> {
    /// An earlier check does not count.
    since: Instant,
    /// All if it is empty.
    topics: &'a [String],
}

/// Collects the reports of all live nodes.
pub(crate) fn survey_nodes(
    client: &mut Client,
    check: Option<Check<'_>>,
) -> Result<BackupSurvey, ClientError> {
    let mut survey = BackupSurvey::new(client)?;
    for node in client.live_nodes()? {
        let mut store = RemoteStore::of(client);
        let report = match check {
            Some(check) => store.checked_backups(node.id, check.since.elapsed(), check.topics),
            None => store.backups(node.id),
        };
        match report {
            // Its partitions count as unknown.
            Err(error) if error.is_transient() => {}
            report => survey.add(node.id, report?),
        }
    }
    Ok(survey)
}

fn print(
    survey: &BackupSurvey,
    client: &mut Client,
    format: Output,
    unchecked: &BTreeSet<String>,
) -> Result<()> {
    let rows = survey.topics().map(|(name, mode, lag)| {
        (name.to_owned(), mode.map_or("unknown", BackupMode::name), lag.offsets, lag.age_ms)
    });
    let (secrets, sentence) = backup_secrets::describe(client, &survey.keys)?;
    let (point, remark) = backup_points::describe(client);
    if format == Output::Json {
        let topic = |(name, mode, lacking, age_ms)| json!({"name": name, "mode": mode, "lacking_offsets": lacking, "age_ms": age_ms});
        let topics = Vec::from_iter(rows.map(topic));
        let lost = |(it, loss): (&PartitionBackup, UploadLoss)| json!({"topic": it.topic, "partition": it.index, "offsets": loss.offsets});
        let report = json!({
            "topics": topics, "unchecked": unchecked, "secrets": secrets, "restore_point": point,
            "lost": Vec::from_iter(survey.losses().map(lost)),
        });
        return output::json(&report);
    }
    let rows = rows.map(|(name, mode, lacking, age_ms)| {
        let age = age_ms.map_or("-".to_owned(), |ms| format!("{} s", (ms + 999) / 1000));
        vec![name, mode.to_owned(), number_or_dash(lacking), age]
    });
    output::table(&["topic", "mode", "lacking offsets", "age"], rows)?;
    let warning = unchecked.first().map(|first| {
        format!(
            "the store was not checked for {} topic(s), such as {first}, so a restore may lack \
             more; see `millrace cluster health`",
            unchecked.len()
        )
    });
    output::lines(survey.losses().map(describe_loss).chain(warning).chain([remark, sentence]))
}

fn describe_loss((partition, loss): (&PartitionBackup, UploadLoss)) -> String {
    let PartitionBackup { topic, index, .. } = partition;
    let trim = loss.trim_offset.map(|offset| {
        format!(
            ", or delete those and all earlier records with `millrace topic trim {topic} \
             --partition {index} --before {offset}`"
        )
    });
    format!(
        "the store lacks {} offset(s) of {topic}-{index} that cannot be uploaded, so a restore needs \
         --allow-data-loss; put back the files that `millrace cluster health` reports{}",
        loss.offsets,
        trim.unwrap_or_default()
    )
}

fn status(connect: &Connect, timeout: Duration) -> Result<()> {
    let (mut client, since) = (connect.client()?, Instant::now());
    loop {
        let survey = survey_nodes(&mut client, Some(Check { since, topics: &[] }))?;
        let unchecked = survey.unchecked();
        if unchecked.is_empty() {
            return print(&survey, &mut client, connect.output, &unchecked);
        }
        if since.elapsed() >= timeout {
            // While the store is down, the leaders still know what they have not uploaded.
            return print(
                &survey_nodes(&mut client, None)?,
                &mut client,
                connect.output,
                &unchecked,
            );
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn now(connect: &Connect, selected: &[String], timeout: Duration) -> Result<()> {
    let (mut client, deadline) = (connect.client()?, Instant::now() + timeout);
    let (began_ms, check) = (position::now_ms(), Check { since: Instant::now(), topics: selected });
    let survey = survey_nodes(&mut client, None)?;
    for topic in selected {
        if !survey.topics.contains_key(topic) {
            return Err(ClientError::NoTopic { topic: topic.clone() }.into());
        }
        if survey.mode(topic) == Some(BackupMode::None) {
            bail!(
                "topic {topic} is not backed up; set {} on it or, if it is tiered, unset \
                 remote.log.copy.disable",
                config::BACKUP_KEY
            );
        }
    }
    if survey.topics.keys().all(|topic| survey.mode(topic) == Some(BackupMode::None)) {
        let key = config::BACKUP_KEY;
        bail!("no topic is tiered or backed up; set {key} on a topic or on the cluster");
    }
    // `_schemas` is backed up once the cluster has a directory in the store, which this waits for.
    until(deadline, INCOMPLETE, || write_catalogs(&mut client))?;
    let survey = survey_nodes(&mut client, None)?;
    let is_selected = |topic: &&String| selected.is_empty() || selected.contains(topic);
    let (skipped, topics): (Vec<_>, Vec<_>) = (survey.topics.keys().filter(is_selected))
        .partition(|topic| survey.mode(topic) == Some(BackupMode::None));
    let upload_all = |client: &mut Client| {
        let mut ends = TopicOffsets::new();
        let mut losses = Vec::new();
        until(deadline, INCOMPLETE, || upload(client, &topics, check, &mut ends, &mut losses))
            .map(|()| losses)
    };
    // A partition without a leader prevents the restore point, and must not prevent other uploads.
    upload_all(&mut client)?;
    let mut attempts = 0;
    let point_ms = loop {
        let point_ms = make_point(&mut client, deadline, selected.is_empty())?;
        // A transaction's markers follow the response to its commit. The first round waits until they
        // are written, the manifest shows where they end, and the second round uploads them.
        upload_all(&mut client)?;
        until(deadline, INCOMPLETE, || write_catalogs(&mut client))?;
        let losses = upload_all(&mut client)?;
        until(deadline, INCOMPLETE, || write_catalogs(&mut client))?;
        if !losses.is_empty() {
            bail!(
                "{INCOMPLETE}, although all other records are uploaded: {}",
                losses.join(". Also, ")
            );
        }
        attempts += 1;
        match point_ms.and_then(|it| backup_points::loss_at(&mut client, it, selected)) {
            None => break point_ms,
            Some(lost) if attempts == POINTS_MAX => bail!(
                "{INCOMPLETE}: the newest records are uploaded, but {POINTS_MAX} restore points in a \
                 row lack earlier records of {lost}; compaction or retention may be faster than the \
                 store, or see `millrace cluster health`"
            ),
            Some(_) => {}
        }
    };
    let time = position::show(point_ms.unwrap_or(began_ms));
    let mut sentence = format!("backed up {} topic(s) as of {time}", topics.len());
    if !skipped.is_empty() {
        sentence += &format!("; {} have no backup, see `millrace backup status`", skipped.len());
    }
    let (secrets, remark) = backup_secrets::describe(&mut client, &survey.keys)?;
    let report = json!({
        "action": "backed up", "time": time, "topics": topics, "skipped": skipped, "secrets": secrets,
    });
    output::done(connect.output, &format!("{sentence}; {remark}"), &report)
}

/// Returns the point's time, unless the cluster's format version has no restore points.
fn make_point(client: &mut Client, deadline: Instant, is_whole: bool) -> Result<Option<i64>> {
    let mut time_ms = None;
    until(deadline, INCOMPLETE, || {
        on_steward(client, |store, node| {
            store.make_restore_point(node, is_whole)?;
            let points = store.list_backups(node, UNCHECKED, &[])?.points;
            time_ms = points.iter().rfind(|it| it.point.is_requested).map(|it| it.point.time_ms);
            Ok(())
        })
    })?;
    Ok(time_ms)
}

/// Repeats a step until nothing is pending. The step returns what is.
pub(crate) fn until(
    deadline: Instant,
    failure: &'static str,
    mut step: impl FnMut() -> Result<Option<String>, ClientError>,
) -> Result<()> {
    let mut report_at = Instant::now() + REPORT_INTERVAL;
    loop {
        let pending = match step() {
            Ok(None) => return Ok(()),
            Ok(Some(pending)) => pending,
            Err(error) if error.is_transient() => error.to_string(),
            Err(error) => return Err(error).context(failure),
        };
        if Instant::now() >= deadline {
            bail!("{failure}: {pending}; see `millrace cluster health`");
        }
        if Instant::now() >= report_at {
            output::note(&format!("waiting: {pending}"));
            report_at = Instant::now() + REPORT_INTERVAL;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Requests the uploads that are missing up to `ends`, which are filled in as leaders respond. A new
/// leader does not know of earlier requests. `losses` gets a sentence for each incomplete partition.
fn upload(
    client: &mut Client,
    topics: &[&String],
    check: Check<'_>,
    ends: &mut TopicOffsets,
    losses: &mut Vec<String>,
) -> Result<Option<String>, ClientError> {
    // Unlike its report, a leader's response to ListOffsets is confirmed by a majority.
    for (partition, end) in Partitions::of(client).end_offsets()? {
        ends.entry(partition).or_insert(end);
    }
    let (survey, mut pending) = (survey_nodes(client, Some(check))?, Vec::new());
    let selected = survey.losses().filter(|(it, _)| topics.contains(&&it.topic));
    *losses = selected.map(describe_loss).collect();
    let mut requests = BTreeMap::<i32, Vec<_>>::new();
    for &topic in topics {
        for (index, report) in (0..).zip(survey.topics.get(topic).into_iter().flatten()) {
            let (Some((node, report)), Some(&end)) = (report, ends.get(&(topic.clone(), index)))
            else {
                pending.push(format!("{topic}-{index} has no leader"));
                continue;
            };
            if report.backup.mode != BackupMode::None && report.upload_end() < Some(end) {
                requests.entry(*node).or_default().push((topic.as_str(), index, end));
                pending.push(match report.backup.stable_end < end {
                    true => format!("an open transaction holds back {topic}-{index}"),
                    false if report.upload_end().is_none() => {
                        format!("the leader of {topic}-{index} has not checked the store")
                    }
                    false => format!("{topic}-{index} is not uploaded up to offset {end}"),
                });
            }
        }
    }
    for (node, ends) in requests {
        RemoteStore::of(client).request_uploads(node, &ends)?;
    }
    Ok(pending.first().map(|first| match pending.len() - 1 {
        0 => first.clone(),
        more => format!("{first}, and {more} more partition(s) are pending"),
    }))
}

fn write_catalogs(client: &mut Client) -> Result<Option<String>, ClientError> {
    for node in client.live_nodes()? {
        match RemoteStore::of(client).write_catalogs(node.id, false) {
            Err(error) if is_not_admitted(&error) => return Ok(Some(error.to_string())),
            written => written?,
        }
    }
    on_steward(client, |store, node| store.write_catalogs(node, true))
}

/// Whether the node is on probation, or in a conflict that health reports.
fn is_not_admitted(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::PolicyViolation)
}

/// Sends every node a request that only the steward of the store accepts. Returns what is pending.
pub(crate) fn on_steward(
    client: &mut Client,
    mut request: impl FnMut(&mut RemoteStore<'_>, i32) -> Result<(), ClientError>,
) -> Result<Option<String>, ClientError> {
    let mut has_steward = false;
    for node in client.live_nodes()? {
        match request(&mut RemoteStore::of(client), node.id) {
            Err(error) if error.code() == Some(ErrorCode::NotController) => {}
            Err(error) if is_not_admitted(&error) => return Ok(Some(error.to_string())),
            done => has_steward = done.map(|()| true)?,
        }
    }
    Ok((!has_steward).then(|| "the metadata or a partition has no leader".to_owned()))
}
