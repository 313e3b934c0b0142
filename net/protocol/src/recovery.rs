//! Millrace's tagged fields in ElectLeaders, for the recovery from lost nodes.
//!
//! | message | content of the field |
//! |---|---|
//! | request | flags (int8), and the lost nodes as a compact array of int32 |
//! | response | the plan and the progress, or the reason of an error, as JSON |
//!
//! The request lists no partitions, so Kafka and earlier releases, which ignore the field, elect
//! nothing. Their response has no field.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

use crate::wire::{Reader, WireError, WriteWire};

/// Far above the tags that Kafka assigns, which count from 0.
const TAG: i32 = 10_000;
const UNCLEAN: i8 = 1;
const EXECUTE: i8 = 1;
const RECREATE_EMPTY: i8 = 2;

/// A request to give nodes up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The ids of the nodes.
    pub lost_nodes: Vec<i32>,
    /// Otherwise the response is only the plan.
    pub executes: bool,
    /// Partitions without any surviving replica begin again, empty.
    pub recreates_empty: bool,
}

impl Recovery {
    /// The request for this recovery.
    pub fn request(&self) -> ElectLeadersRequest {
        let mut field = BytesMut::new();
        let flags = [(self.executes, EXECUTE), (self.recreates_empty, RECREATE_EMPTY)];
        field.put_i8(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
        field.put_array_len(true, Some(self.lost_nodes.len()));
        self.lost_nodes.iter().for_each(|node| field.put_i32(*node));
        let mut request = ElectLeadersRequest::default()
            .with_election_type(UNCLEAN)
            .with_topic_partitions(Some(Vec::new()));
        request.unknown_tagged_fields.insert(TAG, field.freeze());
        request
    }

    /// The recovery that a request asks for, if any.
    ///
    /// # Errors
    /// The field is malformed.
    pub fn of(request: &ElectLeadersRequest) -> Result<Option<Recovery>, WireError> {
        let Some(field) = request.unknown_tagged_fields.get(&TAG) else { return Ok(None) };
        let mut reader = Reader::new(field);
        let flags = reader.i8()?;
        let lost_nodes = (0..reader.array_len(true)?).map(|_| reader.i32());
        Ok(Some(Recovery {
            lost_nodes: lost_nodes.collect::<Result<_, _>>()?,
            executes: flags & EXECUTE != 0,
            recreates_empty: flags & RECREATE_EMPTY != 0,
        }))
    }
}

/// Adds the report to a response.
pub fn set_report(response: &mut ElectLeadersResponse, json: Bytes) {
    response.unknown_tagged_fields.insert(TAG, json);
}

/// The report; `None` if the broker does not know the request.
pub fn report(response: &ElectLeadersResponse) -> Option<&Bytes> {
    response.unknown_tagged_fields.get(&TAG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_keeps_its_bytes() {
        let recovery = Recovery { lost_nodes: vec![4, 5], executes: false, recreates_empty: true };
        let request = recovery.request();
        assert_eq!(request.unknown_tagged_fields[&TAG][..], [2, 3, 0, 0, 0, 4, 0, 0, 0, 5]);
        assert_eq!(Recovery::of(&request).unwrap(), Some(recovery));
        assert_eq!(Recovery::of(&ElectLeadersRequest::default()).unwrap(), None);
    }
}
