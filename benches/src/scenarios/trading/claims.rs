//! How soon a standby writes after the holder of a claim has died or frozen, and what a write under a
//! claim costs.
//!
//! One thread drives both clients. A holder dies by closing its sockets, as the kernel does after
//! `kill -9`, and freezes by not being polled.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use millrace_client::{Client, ProducerRecord, TopicPartition};

use crate::clients::{Stack, TIMEOUT, client_options, written};
use crate::results::{Sample, median};
use crate::stage::{Settings, Stage};
use crate::systems::{Cluster, Durability, Place, System};

const CLAIM_TIMEOUT: Duration = Duration::from_millis(200);
/// The holder writes for this long while the standby begins to wait.
const BEFORE: Duration = Duration::from_millis(250);
/// The writes between two changes from claimed to plain ones, or back.
const WRITES_PER_TURN: usize = 200;

#[derive(Clone, Copy)]
enum Fault {
    Death,
    Freeze,
}

struct Writer {
    client: Client,
    partition: TopicPartition,
}

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let cluster = Cluster::configured(place, Cluster::tune_for_latency)?;
    let config = ("millrace.conditional.append", "allowed");
    let mut stage = Stage::new(&cluster, Durability::Synced, settings)?;
    let topic = stage.topic_with("claims", 1, Some(config))?;
    let connect = || Writer::connect(&cluster, &topic);

    let mut samples = Vec::new();
    let mut add = |point: &str, metric: &str, value: f64| {
        let mut sample = Sample::new(point, System::Millrace, Durability::Synced);
        sample.set(metric, value);
        samples.push(sample);
    };
    for _ in 0..if settings.quick { 2 } else { 20 } {
        add("holder dies", "writes resume", take_over(connect()?, connect()?, Fault::Death)?);
        add("holder freezes", "writes resume", take_over(connect()?, connect()?, Fault::Freeze)?);

        let mut holder = connect()?;
        holder.ask()?;
        holder.await_claim()?;
        add("claimed", "produce p50", holder.median_write_us()?);
        holder.release()?;
        add("plain", "produce p50", connect()?.median_write_us()?);
    }
    Ok(samples)
}

/// The milliseconds from the fault to the standby's first acknowledged record.
fn take_over(mut holder: Writer, mut standby: Writer, fault: Fault) -> Result<f64> {
    holder.ask()?;
    holder.await_claim()?;
    standby.ask()?;
    let began = Instant::now();
    while began.elapsed() < BEFORE {
        holder.write()?;
        standby.client.poll()?;
    }

    let failed_at = Instant::now();
    let _frozen = match fault {
        Fault::Death => {
            drop(holder);
            None
        }
        Fault::Freeze => Some(holder),
    };
    standby.await_claim()?;
    standby.write()?;
    let took = failed_at.elapsed();

    standby.release()?;
    Ok(took.as_secs_f64() * 1e3)
}

impl Writer {
    fn connect(cluster: &Cluster, topic: &str) -> Result<Writer> {
        let mut client = Client::new(client_options(cluster, Stack::Tcp))?;
        let topic = client.open_topic(topic, TIMEOUT)?;
        client.producer().warm_up(topic)?;
        client.wait_until_ready(TIMEOUT)?;
        Ok(Writer { client, partition: topic.partition(0) })
    }

    fn ask(&mut self) -> Result<()> {
        Ok(self.client.producer().wait_for_claim(self.partition, CLAIM_TIMEOUT)?)
    }

    fn await_claim(&mut self) -> Result<()> {
        let began = Instant::now();
        while self.client.producer().claimed_offset(self.partition).is_none() {
            ensure!(began.elapsed() < TIMEOUT, "no claim after {TIMEOUT:?}");
            self.client.wait(CLAIM_TIMEOUT)?;
        }
        Ok(())
    }

    fn release(&mut self) -> Result<()> {
        self.client.producer().release_claim(self.partition)?;
        Ok(self.client.flush(TIMEOUT)?)
    }

    /// Writes one record, and waits for its acknowledgement.
    fn write(&mut self) -> Result<()> {
        let record = ProducerRecord::to(self.partition.topic).partition(0).value(&[0; 100]);
        self.client.producer().send(record)?;
        self.client.flush(TIMEOUT)?;
        written(self.client.producer().next_delivery().context("a flush ends with a delivery")?)?;
        Ok(())
    }

    fn median_write_us(&mut self) -> Result<f64> {
        let mut times_us = Vec::with_capacity(WRITES_PER_TURN);
        for _ in 0..WRITES_PER_TURN {
            let began = Instant::now();
            self.write()?;
            times_us.push(began.elapsed().as_secs_f64() * 1e6);
        }
        median(&times_us).context("no write was measured")
    }
}
