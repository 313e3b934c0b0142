//! Kafka's Java client with keys. One request has the records of several partitions, and so causes
//! a sync on several shards. Its consumer has a fetch session.

use anyhow::Result;

use super::measurement::{Client, measure};
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::Place;

const RATE: u32 = 1_000;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    measure(place, settings, Client::Java, RATE)
}
