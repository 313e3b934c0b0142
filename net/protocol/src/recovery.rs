//! Millrace's tagged fields for nodes that leave the cluster for good.
//!
//! | message | tag | content of the field |
//! |---|---|---|
//! | ElectLeaders request | 10000 | a [`Recovery`]: flags (int8), and the lost nodes as a compact array of int32 |
//! | ElectLeaders request | 10001 | [`RestoredOffsets`]: a compact array of int32 |
//! | ElectLeaders response | 10000 | the report, or the reason of an error, as JSON |
//! | UnregisterBroker request | 10000 | 1 (int8): the node's data directory must not register again |
//!
//! ElectLeaders lists no partitions, so Kafka and earlier releases, which ignore the fields, elect
//! nothing. Their response has no field.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ElectLeadersRequest, ElectLeadersResponse, UnregisterBrokerRequest,
};

use crate::wire::{Reader, WireError, WriteWire};

/// Far above the tags that Kafka assigns, which count from 0.
const TAG: i32 = 10_000;
const OFFSETS_TAG: i32 = 10_001;
const UNCLEAN: i8 = 1;
const EXECUTE: i8 = 1;
const RECREATE_EMPTY: i8 = 2;
const WITHOUT_STORE: i8 = 4;
const PROGRESS: i8 = 8;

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

/// The flags of a [`Recovery`] that earlier releases ignore. That type is part of the client
/// library, so it cannot gain fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryFlags {
    /// Partitions continue from their replicas even if the object store cannot be read.
    pub is_without_store: bool,
    /// The response has only the progress. It needs no plan, so the ids may be in use again.
    pub is_progress: bool,
}

impl Recovery {
    /// The request for this recovery.
    pub fn request(&self) -> ElectLeadersRequest {
        self.request_with(RecoveryFlags::default())
    }

    /// The request for this recovery, with further flags.
    pub fn request_with(&self, more: RecoveryFlags) -> ElectLeadersRequest {
        let mut field = BytesMut::new();
        let flags = [
            (self.executes, EXECUTE),
            (self.recreates_empty, RECREATE_EMPTY),
            (more.is_without_store, WITHOUT_STORE),
            (more.is_progress, PROGRESS),
        ];
        field.put_i8(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
        tagged_request(TAG, field, &self.lost_nodes)
    }

    /// The recovery that a request asks for, if any.
    ///
    /// # Errors
    /// The field is malformed.
    pub fn of(request: &ElectLeadersRequest) -> Result<Option<Recovery>, WireError> {
        let Some(field) = request.unknown_tagged_fields.get(&TAG) else { return Ok(None) };
        let mut reader = Reader::new(field);
        let flags = reader.i8()?;
        Ok(Some(Recovery {
            lost_nodes: read_numbers(&mut reader)?,
            executes: flags & EXECUTE != 0,
            recreates_empty: flags & RECREATE_EMPTY != 0,
        }))
    }
}

impl RecoveryFlags {
    /// The flags of a request.
    pub fn of(request: &ElectLeadersRequest) -> RecoveryFlags {
        let field = request.unknown_tagged_fields.get(&TAG);
        let flags = field.and_then(|field| Reader::new(field).i8().ok()).unwrap_or(0);
        RecoveryFlags {
            is_without_store: flags & WITHOUT_STORE != 0,
            is_progress: flags & PROGRESS != 0,
        }
    }
}

/// Ends the pending restore of these partitions of `__consumer_offsets`. Without any, it asks for
/// the offsets that are to be restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredOffsets(pub Vec<i32>);

impl RestoredOffsets {
    /// The request for these partitions.
    pub fn request(&self) -> ElectLeadersRequest {
        tagged_request(OFFSETS_TAG, BytesMut::new(), &self.0)
    }

    /// The partitions that a request names, if it has the field.
    ///
    /// # Errors
    /// The field is malformed.
    pub fn of(request: &ElectLeadersRequest) -> Result<Option<RestoredOffsets>, WireError> {
        let field = request.unknown_tagged_fields.get(&OFFSETS_TAG);
        field.map(|field| read_numbers(&mut Reader::new(field)).map(RestoredOffsets)).transpose()
    }
}

fn tagged_request(tag: i32, mut field: BytesMut, numbers: &[i32]) -> ElectLeadersRequest {
    field.put_array_len(true, Some(numbers.len()));
    numbers.iter().for_each(|number| field.put_i32(*number));
    let mut request = ElectLeadersRequest::default()
        .with_election_type(UNCLEAN)
        .with_topic_partitions(Some(Vec::new()));
    request.unknown_tagged_fields.insert(tag, field.freeze());
    request
}

fn read_numbers(reader: &mut Reader<'_>) -> Result<Vec<i32>, WireError> {
    (0..reader.array_len(true)?).map(|_| reader.i32()).collect()
}

/// Makes the request bar the node's data directory too.
pub fn for_good(mut request: UnregisterBrokerRequest) -> UnregisterBrokerRequest {
    request.unknown_tagged_fields.insert(TAG, Bytes::from_static(&[1]));
    request
}

/// Whether the request bars the node's data directory.
pub fn is_for_good(request: &UnregisterBrokerRequest) -> bool {
    request.unknown_tagged_fields.get(&TAG).is_some_and(|field| field[..] == [1])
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
        let flags = RecoveryFlags { is_without_store: true, is_progress: true };
        let request = Recovery::default().request_with(flags);
        assert_eq!(request.unknown_tagged_fields[&TAG][..], [12, 1]);
        assert_eq!(RecoveryFlags::of(&request), flags);
        let request = RestoredOffsets(vec![7]).request();
        assert_eq!(request.unknown_tagged_fields[&OFFSETS_TAG][..], [2, 0, 0, 0, 7]);
        assert_eq!(RestoredOffsets::of(&request).unwrap(), Some(RestoredOffsets(vec![7])));
        let plain = UnregisterBrokerRequest::default();
        assert!(!is_for_good(&plain) && is_for_good(&for_good(plain)));
    }
}
