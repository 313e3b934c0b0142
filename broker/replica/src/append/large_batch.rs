//! Validates and recompresses large batches on the shard's helper threads.
//!
//! Lives on: the shard that owns the partition. A batch is large if validating it could hold the
//! shard for more than a few milliseconds. The size after decompression is unknown beforehand, so
//! the shard decompresses up to a bound and gives up beyond it.
//!
//! Order: a batch holds its partition's append lock while it is off the shard. Sequence numbers,
//! transactions and leadership are checked afterwards, together with the append.

use std::sync::Arc;

use bytes::Bytes;
use config::TopicConfig;
use context::{MemoryShare, ShardContext};
use record::codec::DECOMPRESSED_BYTES_MAX;
use record::{BatchHeader, Codec, Scratch, validate_for_append};
use runtime::sync::Semaphore;
use runtime::task::{compress, compute};

use crate::acks::append_error::AppendError;
use crate::acks::append_part::Origin;
use crate::append::check::{AppendCheck, is_checked};
use crate::append::rules::{levels, rules, target_codec};
use crate::append::validation::ValidBatch;
use crate::hooks::hook::Hook;

/// The compute thread also serves other requests, which wait behind at most this many batches.
const COMPUTE_JOBS_MAX: usize = 2;
/// Validates a shard's large batches, within limits on memory and jobs.
pub(crate) struct LargeBatches {
    shard: ShardContext,
    append_check: Hook<dyn AppendCheck>,
    compute_jobs: Semaphore,
    /// Bytes of rewritten batches that are not in a window yet.
    rewritten_bytes: Semaphore,
    decompressed_bytes_max: usize,
}

impl LargeBatches {
    pub fn new(shard: &ShardContext, append_check: &Hook<dyn AppendCheck>) -> LargeBatches {
        let share = shard.node.memory.shard_bytes(MemoryShare::Compression);
        LargeBatches {
            shard: shard.clone(),
            append_check: append_check.clone(),
            compute_jobs: Semaphore::new(COMPUTE_JOBS_MAX),
            rewritten_bytes: Semaphore::new((share / 2).max(1)),
            decompressed_bytes_max: shard
                .node
                .memory
                .decompressed_bytes_max(DECOMPRESSED_BYTES_MAX),
        }
    }

    /// Validates a batch off the shard, and rewrites it if the topic has another codec.
    pub async fn validate(
        &self,
        records: Bytes,
        config: Arc<TopicConfig>,
        origin: Origin,
        now_ms: i64,
    ) -> Result<Box<ValidBatch>, AppendError> {
        let source = BatchHeader::parse_prefix(&records).and_then(|it| it.attributes.codec()).ok();
        let target = target_codec(&config).filter(|target| Some(*target) != source);
        let mut memory = None;
        if target.is_some() {
            let permit = self.rewritten_bytes.acquire(config.max_message_bytes).await;
            let reservation =
                self.shard.node.memory.reserve(MemoryShare::Compression, permit.count());
            memory = Some((permit, reservation));
        }
        self.shard.metrics.produce_offloaded_batches.add(1);
        let (topic, bytes_max) = (config.clone(), self.decompressed_bytes_max);
        let check = self.append_check.get().filter(|_| is_checked(&config, origin));
        let scanner = check.map(|check| check.scanner());
        let job = move || -> Result<_, AppendError> {
            // Not reused: a context for a high zstd level keeps tens of megabytes.
            let mut scratch = Scratch::new(bytes_max);
            scratch.set_levels(levels(&topic));
            let validated =
                validate_for_append(&records, &rules(&topic, origin, now_ms), &mut scratch)?;
            let scan = scanner.map(|scan| scan(&topic, &records, scratch.decompressor()));
            Ok((validated, scan.transpose()?))
        };
        let is_slow = matches!(target, Some(Codec::Gzip | Codec::Zstd));
        let (validated, scan) = if is_slow || cfg!(simulation) {
            compress(job).await?
        } else {
            let _job = self.compute_jobs.acquire(1).await;
            compute(job).await?
        };
        Ok(Box::new(ValidBatch { config, validated, scan, _memory: memory }))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::future::join_all;
    use metadata::{ConfigChange, ConfigResource, MetadataRecord, PartitionId};
    use record::{BatchBuilder, ProducerFields};

    use super::*;
    use crate::acks::append_part::AppendPart;
    use crate::append::rules::KIB;
    use crate::fixture::{Bench, MIB, TOPIC, on_a_shard};

    /// A batch of producer 7 with one record of this size.
    fn part(index: i32, base_sequence: i32, codec: Codec, bytes: usize) -> AppendPart {
        let producer = ProducerFields { producer_id: 7, producer_epoch: 0, base_sequence };
        let mut batch = BatchBuilder::new().producer(producer).codec(codec);
        batch.push(1_000, None, Some(&vec![b'v'; bytes]), &[]).unwrap();
        let records = Bytes::copy_from_slice(batch.finish().unwrap());
        AppendPart {
            slot: 0,
            partition: PartitionId { topic: TOPIC, index },
            records,
            missing: None,
        }
    }

    async fn configure(bench: &Bench, configs: &[(&str, &str)]) {
        let change = |(key, value): &(&str, &str)| ConfigChange {
            key: (*key).to_owned(),
            value: Some((*value).to_owned()),
        };
        let (resource, changes) =
            (ConfigResource::Topic(TOPIC), configs.iter().map(change).collect());
        bench.change(&[MetadataRecord::AlterConfig { resource, changes }]).await;
    }

    /// Sends each part in a request of its own, without waiting for the earlier ones.
    async fn pipeline(bench: &Bench, parts: Vec<AppendPart>) -> Vec<Result<i64, String>> {
        let (origin, limit) = (
            Origin::Client { api_version: 9, all: true, sender: crate::Sender::NODE },
            Duration::from_secs(60),
        );
        let append = |part| bench.shard.appender.append(vec![part], origin, Some(limit));
        let responses = bench.run_with(join_all(parts.into_iter().map(append))).await.concat();
        let offset = |(_, response): crate::AppendResponse| {
            response.map(|it| it.base_offset.0).map_err(|it| format!("{:?}", it.error))
        };
        responses.into_iter().map(offset).collect()
    }

    #[test]
    fn large_batches_are_recompressed_off_the_shard_in_order_and_only_once() {
        on_a_shard(|bench| async move {
            configure(&bench, &[("compression.type", "zstd"), ("compression.zstd.level", "19")])
                .await;
            let sizes = [(0, 100 * KIB), (1, 10), (0, 100 * KIB), (2, 100 * KIB), (3, 10)];
            let parts = sizes.map(|(sequence, bytes)| part(0, sequence, Codec::None, bytes));
            assert_eq!(pipeline(&bench, parts.into()).await, [0, 1, 0, 2, 3].map(Ok));
            assert_eq!(bench.shard.shard.metrics.produce_offloaded_batches.get(), 3);
            assert!(
                bench.shard.shard.metrics.produce_bytes.get() < 1_000,
                "they are stored compressed"
            );
            assert_eq!(bench.shard.shard.node.memory.reserved_bytes(MemoryShare::Compression), 0);
        });
    }

    #[test]
    fn a_small_batch_that_expands_is_validated_off_the_shard() {
        on_a_shard(|bench| async move {
            let parts = vec![part(0, 0, Codec::Zstd, 3 * MIB), part(0, 1, Codec::Zstd, MIB)];
            assert_eq!(pipeline(&bench, parts).await, [Ok(0), Ok(1)]);
            assert_eq!(bench.shard.shard.metrics.produce_offloaded_batches.get(), 1);
        });
    }

    #[test]
    fn a_large_batch_is_rejected_like_a_small_one_and_does_not_block_its_partition() {
        on_a_shard(|bench| async move {
            configure(
                &bench,
                &[("compression.type", "uncompressed"), ("max.message.bytes", "9999")],
            )
            .await;
            let parts = vec![part(0, 0, Codec::Zstd, MIB), part(0, 0, Codec::Zstd, 10)];
            let results = pipeline(&bench, parts).await;
            assert!(results[0].as_ref().is_err_and(|it| it.starts_with("Batch(TooLarge")));
            assert_eq!(results[1], Ok(0));
        });
    }
}
