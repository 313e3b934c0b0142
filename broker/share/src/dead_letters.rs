//! Writes a share partition's rejected and exhausted records to the group's dead-letter topic
//! (KIP-1191).
//!
//! A record is archived only after its dead letter is acknowledged, so a failure may duplicate a
//! dead letter but not lose one. Kafka gives up after five attempts. Here only a topic that cannot
//! take the records without an operator's action makes them be dropped. A batch that the topic
//! rejects is halved until the letter at fault is alone, so that only this one is dropped.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::Change;
use config::DeadLetterConfig;
use metadata::{Image, MetadataRecord, PartitionId, Topic, TopicId, place_partitions};
use runtime::Mutant;
use runtime::task::{self, Class};
use runtime::time::sleep;

use crate::ShareShard;
use crate::dead_letter_batch::{self, Letter};
use crate::hosted::Hosted;
use crate::leader_call::append;

const ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";
/// Maximum dead letters in one batch.
const LETTERS_MAX: usize = 500;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Why dead letters were not written.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Failure {
    Retriable,
    /// A retry would fail in the same way, for this reason.
    Permanent(String),
}

/// Starts the task that writes the waiting dead letters, unless it is running.
pub(crate) fn start(hosted: &Rc<Hosted>) {
    if !hosted.is_writing_dead_letters.replace(true) {
        task::spawn(Class::Latency, run(hosted.clone())).detach();
    }
}

async fn run(hosted: Rc<Hosted>) {
    let metrics = &hosted.shard.context.metrics;
    let mut letters_max = LETTERS_MAX;
    loop {
        let waiting = hosted.update(|machine, _| {
            machine.dead_letters().flat_map(Letter::each_of).take(letters_max).collect::<Vec<_>>()
        });
        let Some(mut letters) = waiting.filter(|letters| !letters.is_empty()) else { break };
        let written = match destination(&hosted).await {
            Ok((config, topic)) => match write(&hosted, &config, &topic, &mut letters).await {
                Err(Failure::Permanent(_)) if letters.len() > 1 => {
                    letters_max = letters.len() / 2;
                    task::yield_now().await;
                    continue;
                }
                written => written,
            },
            Err(failure) => Err(failure),
        };
        match written {
            Ok(()) => {
                metrics.share_dead_letters.add(letters.len() as u64);
                letters_max = (letters_max * 2).min(LETTERS_MAX);
            }
            Err(Failure::Retriable) if Mutant::ShareDeadLetterDropped.is_on() => {}
            Err(Failure::Retriable) => {
                sleep(RETRY_PAUSE).await;
                continue;
            }
            Err(Failure::Permanent(reason)) => {
                metrics.share_dead_letters_dropped.add(letters.len() as u64);
                log_dropped(&hosted, &letters, &reason);
            }
        }
        let offsets = letters.iter().map(|letter| (letter.offset, letter.offset));
        hosted.update(|machine, _| machine.archive(offsets));
        task::yield_now().await;
    }
    hosted.is_writing_dead_letters.set(false);
}

fn log_dropped(hosted: &Hosted, letters: &[Letter], reason: &str) {
    if hosted.shard.dead_letter_log.is_due(LOG_INTERVAL) {
        let image = hosted.shard.images.current();
        tracing::error!(
            group = ?hosted.group_id,
            topic = image.topic_by_id(hosted.id.topic).map(|topic| &*topic.name),
            partition = hosted.id.index,
            first_offset = letters.first().map(|letter| letter.offset),
            count = letters.len(),
            ?reason,
            "dropping the dead letters of a share group"
        );
    }
}

async fn destination(hosted: &Hosted) -> Result<(DeadLetterConfig, Arc<Topic>), Failure> {
    let unset = || Failure::Permanent("errors.deadletterqueue.topic.name was removed".to_owned());
    let config = hosted.config().dead_letters.clone().ok_or_else(unset)?;
    let topic = topic(&hosted.shard, &config).await?;
    Ok((config, topic))
}

/// Writes one batch, and truncates `letters` to those in it.
async fn write(
    hosted: &Hosted,
    config: &DeadLetterConfig,
    topic: &Topic,
    letters: &mut Vec<Letter>,
) -> Result<(), Failure> {
    let bytes_max = topic.config.max_message_bytes;
    let batch = dead_letter_batch::build(hosted, letters, config.copies_record, bytes_max).await?;
    let index = hosted.id.index % topic.partitions.len() as i32;
    append(&hosted.shard, PartitionId { topic: topic.id, index }, batch).await
}

async fn topic(shard: &ShareShard, config: &DeadLetterConfig) -> Result<Arc<Topic>, Failure> {
    let name = &config.topic;
    let unusable = |problem: &str| Failure::Permanent(format!("topic {name} {problem}"));
    if let Some(problem) = config.topic_name_problem() {
        return Err(unusable(&problem));
    }
    let Some(topic) = shard.images.current().topic(name).cloned() else {
        if !config.auto_creates_topic {
            return Err(unusable("does not exist; create it"));
        }
        if let Err(cause) = create_topic(shard, name.clone()).await
            && shard.topic_creation_log.is_due(LOG_INTERVAL)
        {
            tracing::warn!(topic = name.as_str(), cause, "failed to auto-create a topic");
        }
        return Err(Failure::Retriable);
    };
    match topic.overrides.get(ENABLE_KEY) {
        Some(value) if value.trim().eq_ignore_ascii_case("true") => Ok(topic),
        _ => Err(unusable(&format!("does not have {ENABLE_KEY}=true"))),
    }
}

/// Creates the topic with the broker's default layout, unless it exists.
async fn create_topic(shard: &ShareShard, name: String) -> Result<(), String> {
    let settings = shard.images.settings();
    let partitions = settings.num_partitions as usize;
    let replicas = settings.default_replication_factor as usize;
    let topic = TopicId::random();
    let create = move |image: &Image| {
        if image.topic(&name).is_some() {
            return Change { records: Vec::new(), response: Ok(()) };
        }
        let replicas = replicas.min(image.brokers().count()).max(1);
        let Some((mut records, partitions)) = place_partitions(image, partitions, replicas) else {
            let cause = format!("too few brokers are reachable for {replicas} replica(s)");
            return Change { records: Vec::new(), response: Err(cause) };
        };
        let configs = vec![(ENABLE_KEY.to_owned(), "true".to_owned())];
        records.push(MetadataRecord::CreateTopic { topic, name, partitions, configs });
        Change { records, response: Ok(()) }
    };
    shard.metadata_writer.change_metadata(create).await.map_err(|error| error.to_string())?
}
