//! Checks of state that a snapshot does not show: the followers' copies and the behaviour of
//! producers that continue after an upgrade.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use client::ErrorCode;
use record::{Codec, ProducerFields};

use crate::content::{self, EVENTS, FREQUENT_CHECKPOINTS, RECORDS_PER_BATCH};
use crate::deployment::Deployment;
use crate::requests::{Requests, retry};
use crate::{lost_range, snapshot};

/// Checks an upgraded deployment against the snapshot from before, then writes to it in the latest
/// format and checks that old and new data survive a `kill -9`.
pub fn check_upgraded(deployment: &mut Deployment, expected: &str) -> Result<()> {
    let requests = deployment.requests();
    snapshot::compare(&requests, expected)?;
    requests.wait_until_finalized()?;
    producers_continue(&requests)?;
    replicas_are_equal(&requests)?;
    content::create(&requests, "upgraded", 1, &[])?;
    requests.produce(("upgraded", 0), &content::batch("new", None, Codec::None)?)?;
    requests.commit("billing", ("upgraded", 0), 1)?;

    let extended = snapshot::take(&requests)?;
    deployment.cluster.check_alive()?;
    deployment.cluster.kill()?;
    deployment.start(FREQUENT_CHECKPOINTS)?;
    snapshot::compare(&requests, &extended).context("after a restart of the upgraded nodes")
}

/// Every replica stores the same bytes. Compacted topics are exempt: each replica cleans its own.
fn replicas_are_equal(requests: &Requests) -> Result<()> {
    let mut client = requests.client()?;
    for topic in
        client.topics()?.iter().filter(|topic| !topic.internal && topic.name != lost_range::TOPIC)
    {
        let described = client.describe_topic(&topic.name)?;
        if described.configs.iter().any(|config| config.value == "compact") {
            continue;
        }
        for partition in &described.partitions {
            let at = (topic.name.as_str(), partition.index);
            let read = |id| requests.batches(id, at, partition.start_offset..partition.end_offset);
            let copies =
                partition.replicas.iter().copied().map(read).collect::<Result<Vec<_>>>()?;
            ensure!(copies.iter().all(|copy| *copy == copies[0]), "the replicas of {at:?} differ");
        }
    }
    Ok(())
}

/// For each stored producer, a retry is deduplicated, a gap is rejected and the next batch is
/// appended. Its id is not given out again.
fn producers_continue(requests: &Requests) -> Result<()> {
    let new_id = requests.new_producer()?.producer_id;
    for partition in requests.client()?.describe_topic(EVENTS)?.partitions {
        let (at, mut end) = ((EVENTS, partition.index), partition.end_offset);
        let stored = requests.batches(partition.replicas[0], at, 0..end)?;
        let batches = record::batches(&stored).map(|it| it.map(|it| (it.header.producer_id, it)));
        let last_batches = batches.collect::<Result<BTreeMap<_, _>, _>>()?;
        ensure!(!last_batches.is_empty(), "{at:?} has no producers");
        for (producer_id, last) in last_batches {
            ensure!(producer_id != new_id, "producer id {new_id} was given out twice");
            let batch = |batches_ahead: i32| {
                let base_sequence = last.header.base_sequence + batches_ahead * RECORDS_PER_BATCH;
                let producer_epoch = last.header.producer_epoch;
                let producer = ProducerFields { producer_id, producer_epoch, base_sequence };
                content::batch("continued", Some(producer), Codec::None)
            };
            let retried = requests.produce(at, &batch(0)?)?;
            ensure!(retried == last.header.base_offset, "a retry was appended to {at:?} again");
            let gap = batch(2)?;
            let code = retry(|| {
                let (code, _) = requests.produce_once(at, &gap)?;
                let code = ErrorCode::from_code(code).context("an unknown error code")?;
                ensure!(!code.is_retriable(), "{}", code.name());
                Ok(code)
            })?;
            ensure!(code == ErrorCode::OutOfOrderSequenceNumber, "a gap in {at:?} got {code:?}");
            let appended = requests.produce(at, &batch(1)?)?;
            ensure!(appended == end, "{at:?} continued at offset {appended} instead of {end}");
            end += i64::from(RECORDS_PER_BATCH);
        }
    }
    Ok(())
}
