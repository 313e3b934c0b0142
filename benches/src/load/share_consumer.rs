//! A share consumer of one partition that accepts each delivery with its next fetch, as Java's does
//! by default. A record counts once its accept is confirmed.

use anyhow::Result;
use bytes::Bytes;
use protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use protocol::{ApiKey, StrBytes, Uuid};

use super::{Agent, Recorder};
use crate::wire::{Connection, header};

const VERSION: i16 = 2;
const ACCEPT: i8 = 1;
/// Java's default for `max.poll.records`.
const RECORDS_MAX: i32 = 500;

pub struct ShareConsumer {
    connection: Connection,
    /// The next request, with the accepts of the last delivery.
    request: ShareFetchRequest,
    /// The size of the last delivery.
    delivered_bytes: u64,
    is_waiting: bool,
    end_ns: u64,
}

impl ShareConsumer {
    pub fn new(
        connection: Connection,
        group: &str,
        nth: usize,
        topic_id: Uuid,
        end_ns: u64,
    ) -> Self {
        let request = ShareFetchRequest {
            group_id: Some(StrBytes::from_string(group.to_owned())),
            member_id: Some(StrBytes::from_string(format!("member-{nth}"))),
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 50 << 20,
            max_records: RECORDS_MAX,
            batch_size: RECORDS_MAX,
            topics: vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()] }],
            ..ShareFetchRequest::default()
        };
        ShareConsumer { connection, request, delivered_bytes: 0, is_waiting: false, end_ns }
    }
}

impl Agent for ShareConsumer {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn tick(&mut self, now: u64, _: &mut Recorder) -> Result<()> {
        if self.is_waiting || now > self.end_ns {
            return Ok(());
        }
        self.is_waiting = true;
        let header = header(ApiKey::ShareFetch, VERSION, self.connection.correlation());
        self.connection.send(vec![protocol::encode_request(&header, &self.request)?])
    }

    fn on_response(&mut self, now: u64, frame: &Bytes, recorder: &mut Recorder) -> Result<()> {
        self.is_waiting = false;
        let (_, response): (_, ShareFetchResponse) =
            protocol::decode_response(Bytes::copy_from_slice(frame), VERSION)?;
        recorder.error(response.error_code);
        let is_open = response.error_code == 0;
        let epoch = &mut self.request.share_session_epoch;
        *epoch = if is_open { *epoch + 1 } else { 0 };
        let accepts = &mut self.request.topics[0].partitions[0].acknowledgement_batches;
        let accepted =
            accepts.drain(..).map(|it| it.last_offset.abs_diff(it.first_offset) + 1).sum();
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.unwrap_or_default();
        recorder.error(data.error_code);
        recorder.error(data.acknowledge_error_code);
        if is_open && data.acknowledge_error_code == 0 {
            recorder.consumed(now, accepted, self.delivered_bytes);
        }
        self.delivered_bytes = data.records.0.iter().map(|chunk| chunk.len() as u64).sum();
        accepts.extend(data.acquired_records.iter().map(|range| AcknowledgementBatch {
            first_offset: range.first_offset,
            last_offset: range.last_offset,
            acknowledge_types: vec![ACCEPT],
        }));
        Ok(())
    }

    fn is_done(&self) -> bool {
        true
    }
}
