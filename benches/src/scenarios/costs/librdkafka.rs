//! librdkafka with keys at a low rate. It sends one request for each partition, so nearly every
//! record has its own, and its consumer fetches without a session.

use anyhow::Result;

use super::measurement::{Client, measure};
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::Place;

const RATE: u32 = 300;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    measure(place, settings, Client::Librdkafka { has_keys: true }, RATE)
}
