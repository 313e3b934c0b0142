//! librdkafka without keys at a high rate. It fills a large batch for one partition at a time.

use anyhow::Result;

use super::measurement::{Client, measure};
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::Place;

const RATE: u32 = 20_000;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    measure(place, settings, Client::Librdkafka { has_keys: false }, RATE)
}
