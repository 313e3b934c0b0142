//! The load that users deploy, on nodes that have had no other: small batches at a fixed rate to
//! many replicated partitions, and a consumer that reads along.
//!
//! The first window opens with the first record, because a lead-in would hide the work of a new
//! node. In a run with long windows the load continues, and a second window follows its first
//! minute.

use anyhow::Result;

use crate::load::{Recorder, Window};
use crate::results::Sample;
use crate::stage::{DEFAULT_BATCHES, Paced, Stage, rest};
use crate::systems::System;

/// 15 records of 1 KiB fill a batch.
const LOAD: Paced =
    Paced { batch_bytes: DEFAULT_BATCHES.batch_bytes, burst: 15, readers: 1, ..Paced::bulk(8e6) };
const FIRST_MINUTE_SECONDS: f64 = 60.0;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    // Only Kafka has had a load before, and a new Millrace node could use the time to work ahead.
    if stage.system == System::Kafka {
        rest(stage);
    }

    let seconds = stage.settings.seconds;
    let topic = stage.topic("new-cluster", DEFAULT_BATCHES.partitions)?;
    let mut engine = LOAD.engine(stage, &topic)?;
    let mut measure = |point: &str, seconds: f64| {
        let mut recorder = Recorder::new(Window::after(Paced::START_DELAY_SECONDS, seconds));
        let mut sample = LOAD.record(stage, &mut engine, &mut recorder, point)?;
        sample.set_device_bytes_per_replica(stage.place.nodes);
        anyhow::Ok((sample, recorder.acked_bytes))
    };

    let mut windows = vec![measure("new nodes", seconds)?];
    let mut samples = vec![windows[0].0.clone()];
    if !stage.settings.measures_nodes_in_use {
        return Ok(samples);
    }

    if seconds < FIRST_MINUTE_SECONDS {
        windows.push(measure("", FIRST_MINUTE_SECONDS - seconds)?);
    }
    let (in_use, _) = measure("in use", seconds)?;

    if seconds <= FIRST_MINUTE_SECONDS {
        samples.push(add_up(stage.sample("first minute"), &windows, stage.place.nodes));
    }
    samples.push(in_use);

    Ok(samples)
}

/// Gives `total` the device bytes, memory and errors of consecutive windows, each of which comes
/// with its acknowledged bytes.
fn add_up(mut total: Sample, windows: &[(Sample, u64)], replicas: u16) -> Sample {
    let mut acked_bytes = 0;
    let mut written_bytes = 0;
    let mut touched_bytes = 0;
    total.window_seconds = 0.0;

    for (window, bytes) in windows {
        acked_bytes += bytes;
        written_bytes += window.usage.broker_write_bytes;
        touched_bytes += window.usage.touched_bytes;
        total.window_seconds += window.window_seconds;

        for (code, count) in &window.errors {
            *total.errors.entry(*code).or_default() += count;
        }
    }

    total.set("device bytes per byte", written_bytes as f64 / acked_bytes as f64);
    total.set_device_bytes_per_replica(replicas);
    total.set_touched_memory(touched_bytes);
    total
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::systems::Durability;

    #[test]
    fn the_first_minute_weighs_its_windows_by_their_bytes_and_keeps_their_errors() {
        let empty = || Sample::new("", System::Millrace, Durability::Synced);
        let window = |acked_bytes: u64, written_bytes: u64| {
            let mut sample = empty();
            sample.usage.broker_write_bytes = written_bytes;
            sample.usage.touched_bytes = 8 << 20;
            sample.errors.insert(6, 1);
            (sample, acked_bytes)
        };

        let total = add_up(empty(), &[window(100, 2_400), window(500, 3_000)], 3);

        assert_eq!(total.get("device bytes per byte and replica"), 3.0);
        assert_eq!(total.get("memory touched"), 16.0);
        assert_eq!(total.errors[&6], 2);
    }
}
