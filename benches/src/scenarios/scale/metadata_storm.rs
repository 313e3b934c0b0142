//! 200 clients request all metadata at once.

use anyhow::Result;
use protocol::messages::MetadataRequest;
use protocol::messages::metadata_request::MetadataRequestTopic;

use super::storm;
use super::storm::frame;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::Place;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    storm::measure(200, place, settings, |topics| {
        let named =
            topics.iter().map(|it| MetadataRequestTopic::default().with_name(Some(it.clone())));
        Ok(vec![
            ("all topics", frame(12, &MetadataRequest::default().with_topics(None))?),
            ("by name", frame(12, &MetadataRequest::default().with_topics(Some(named.collect())))?),
        ])
    })
}
