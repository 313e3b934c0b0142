//! librdkafka's defaults with keyed records, which it sends in one request for each partition.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::clients::{VALUE_BYTES, measure_producer, rdkafka_program, rdkafka_version};
use crate::results::Sample;
use crate::scenarios::NotApplicable;
use crate::stage::Stage;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    ensure!(rdkafka_version().is_ok(), NotApplicable("it needs librdkafka-dev and pkg-config"));
    let mut command = Command::new(rdkafka_program("rdkafka_keyed", stage.place)?);
    command.arg(stage.cluster.address().to_string());
    measure_producer(stage, stage.settings.lead_in.max(1.0), |topic| {
        command.args([topic, &VALUE_BYTES.to_string()]);
        Ok(command)
    })
}
