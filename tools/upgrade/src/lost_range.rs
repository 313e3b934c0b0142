//! A partition whose last batch but one is lost on every replica, from format version 13 on.

use std::fs::File;

use anyhow::{Context, Result, ensure};
use client::ErrorCode;
use record::{BatchHeader, Codec, ProducerFields};

use crate::content::{self, NO_CHECKPOINTS, RECORDS_PER_BATCH};
use crate::deployment::Deployment;
use crate::requests::{Partition, Requests, TIMEOUT, retry};

/// No client can read it whole, so snapshots leave it out.
pub const TOPIC: &str = "lost";
const AT: Partition<'_> = (TOPIC, 0);
const SEGMENT: &str = "lost-0/00000000000000000000.log";
const RECORDS: i64 = RECORDS_PER_BATCH as i64;

/// The partition has one producer, so its sequence numbers are its offsets.
fn batch(producer_id: i64, offset: i64) -> Result<Vec<u8>> {
    let base_sequence = offset.try_into()?;
    let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence };
    content::batch(TOPIC, Some(producer), Codec::None)
}

/// Starts the nodes, destroys a run on all of them, and stops them once its stub is applied.
pub fn write(deployment: &mut Deployment) -> Result<()> {
    let requests = deployment.requests();
    deployment.settings = "millrace.extent.min.bytes=1\n".to_owned();
    deployment.start(NO_CHECKPOINTS)?;
    requests.wait_until_finalized()?;
    content::create(&requests, TOPIC, 1, &[])?;
    let (producer_id, mut end) = (requests.new_producer()?.producer_id, 0);
    retry(|| {
        let before = deployment.extent_bytes()?;
        end = requests.produce(AT, &batch(producer_id, end)?)? + RECORDS;
        for (id, _) in (1..).zip(&before) {
            requests.batches(id, AT, end - RECORDS..end)?;
        }
        let is_run = deployment.extent_bytes()?.iter().zip(&before).all(|(now, was)| now > was);
        ensure!(is_run, "some node writes no extents");
        Ok(())
    })?;
    let kept_bytes = batch(producer_id, 0)?.len() as u64 * (end / RECORDS - 1) as u64;
    deployment.cluster.kill()?;
    for path in deployment.data_dirs().map(|dir| dir.join(SEGMENT)).filter(|path| path.exists()) {
        File::options().write(true).open(path)?.set_len(kept_bytes)?;
    }
    deployment.settings.clear();
    deployment.start(NO_CHECKPOINTS)?;
    requests.produce(AT, &batch(producer_id, end)?)?;
    check(&requests)?;
    deployment.cluster.stop(TIMEOUT)
}

/// Every replica serves the last batch, and a retry of the lost one is not acknowledged.
pub fn check(requests: &Requests) -> Result<()> {
    let partition = retry(|| {
        let partition = requests.client()?.describe_topic(TOPIC)?.partitions.pop();
        partition.filter(|it| it.end_offset > 0).context("the partition has no leader")
    })?;
    let (last, mut stored) = (partition.end_offset - RECORDS, Vec::new());
    for id in partition.replicas {
        stored = requests.batches(id, AT, last..last + RECORDS)?;
    }
    let lost = batch(BatchHeader::parse(&stored)?.producer_id, last - RECORDS)?;
    let code = retry(|| {
        let (code, _) = requests.produce_once(AT, &lost)?;
        ensure!([0, ErrorCode::KafkaStorageError.code()].contains(&code), "error code {code}");
        Ok(code)
    })?;
    ensure!(code != 0, "the retry of a lost batch was acknowledged");
    Ok(())
}
