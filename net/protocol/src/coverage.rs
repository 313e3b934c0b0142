//! Millrace's tagged field in ListTransactions: which transactions on a topic the node's
//! coordinators will end, including those of ids that the client may not describe.
//!
//! | message | content of the field |
//! |---|---|
//! | request | the name of a topic that the client may read (compact string) |
//! | response | the number of leaders (int32), each leader (int32, -1 for none), and then pairs of a producer id (int64) and a partition (int32) |
//!
//! Kafka and earlier releases ignore the field, so their response has none.

use bytes::{Buf, BufMut, BytesMut};
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};

use crate::wire::{Reader, WriteWire};

/// Far above the tags that Kafka assigns, which count from 0.
const TAG: i32 = 10_000;

/// What one node knows. It names no transactional id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The leader of each partition of `__transaction_state`.
    pub leaders: Vec<Option<i32>>,
    /// The producer ids of the request's filter, each with a partition of its current transaction.
    pub covered: Vec<(i64, i32)>,
}

/// Asks for the coverage of `topic`.
pub fn set_topic(request: &mut ListTransactionsRequest, topic: &str) {
    let mut field = BytesMut::new();
    field.put_string(true, topic);
    request.unknown_tagged_fields.insert(TAG, field.freeze());
}

/// The topic whose coverage a request asks for.
pub fn topic(request: &ListTransactionsRequest) -> Option<&str> {
    str::from_utf8(Reader::new(request.unknown_tagged_fields.get(&TAG)?).string(true).ok()?).ok()
}

impl Coverage {
    /// Adds the field to a response.
    pub fn add_to(&self, response: &mut ListTransactionsResponse) {
        let mut field = Vec::new();
        field.put_i32(self.leaders.len() as i32);
        self.leaders.iter().for_each(|leader| field.put_i32(leader.unwrap_or(-1)));
        for (producer_id, partition) in &self.covered {
            field.put_i64(*producer_id);
            field.put_i32(*partition);
        }
        response.unknown_tagged_fields.insert(TAG, field.into());
    }

    /// The field of a response, if it has a valid one.
    pub fn of(response: &ListTransactionsResponse) -> Option<Coverage> {
        let mut field = response.unknown_tagged_fields.get(&TAG)?.clone();
        let mut coverage = Coverage::default();
        for _ in 0..field.try_get_i32().ok()? {
            coverage.leaders.push(Some(field.try_get_i32().ok()?).filter(|leader| *leader >= 0));
        }
        while field.has_remaining() {
            coverage.covered.push((field.try_get_i64().ok()?, field.try_get_i32().ok()?));
        }
        Some(coverage)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn the_field_keeps_its_bytes() {
        let mut request = ListTransactionsRequest::default();
        set_topic(&mut request, "t");
        assert_eq!(request.unknown_tagged_fields[&TAG][..], *b"\x02t");
        assert_eq!(topic(&request), Some("t"));

        let mut response = ListTransactionsResponse::default();
        assert_eq!(Coverage::of(&response), None);
        let coverage = Coverage { leaders: vec![Some(2), None], covered: vec![(7, 1)] };
        coverage.add_to(&mut response);
        let bytes = b"\0\0\0\x02\0\0\0\x02\xff\xff\xff\xff\0\0\0\0\0\0\0\x07\0\0\0\x01";
        assert_eq!(response.unknown_tagged_fields[&TAG][..], *bytes);
        assert_eq!(Coverage::of(&response), Some(coverage));

        response.unknown_tagged_fields.insert(TAG, Bytes::from_static(b"\x7f\0\0\0"));
        assert_eq!(Coverage::of(&response), None);
    }
}
