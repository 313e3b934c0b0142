//! The subscriptions and assignments that the members of a classic consumer group exchange
//! (Kafka's `ConsumerProtocol`). Later versions only append fields, so any version can be read.

use bytes::{BufMut, Bytes};
use protocol::wire::{Reader, WireError, WriteWire};
use std::collections::{BTreeMap, BTreeSet};

/// The first version in which a subscription lists owned partitions.
const VERSION: i16 = 1;

/// Topics and partitions.
pub(crate) type Assignment = BTreeSet<(String, i32)>;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub topics: BTreeSet<String>,
    /// The partitions that a cooperative member keeps reading during the rebalance.
    pub owned: Assignment,
}

/// The subscription of a member that owns no partitions. Topic names must be valid.
pub(crate) fn encode_subscription(topics: &[String]) -> Bytes {
    let mut out = Vec::new();
    out.put_i16(VERSION);
    out.put_array_len(false, Some(topics.len()));
    topics.iter().for_each(|topic| out.put_string(false, topic));
    out.put_bytes_len(false, None);
    out.put_array_len(false, Some(0));
    out.into()
}

/// Empty for bytes that do not parse.
pub(crate) fn decode_subscription(bytes: &[u8]) -> Subscription {
    let decode = |reader: &mut Reader<'_>| -> Result<Subscription, WireError> {
        let version = reader.i16()?;
        let topics = (0..reader.i32()?).map(|_| string(reader)).collect::<Result<_, _>>()?;
        reader.nullable_bytes(false)?;
        let owned = if version >= VERSION { partitions(reader)? } else { Assignment::new() };
        Ok(Subscription { topics, owned })
    };
    decode(&mut Reader::new(bytes)).unwrap_or_default()
}

pub(crate) fn encode_assignment(assignment: &Assignment) -> Bytes {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in assignment {
        topics.entry(topic).or_default().push(*partition);
    }
    let mut out = Vec::new();
    out.put_i16(VERSION);
    out.put_array_len(false, Some(topics.len()));
    for (topic, partitions) in topics {
        out.put_string(false, topic);
        out.put_array_len(false, Some(partitions.len()));
        partitions.into_iter().for_each(|partition| out.put_i32(partition));
    }
    out.put_bytes_len(false, None);
    out.into()
}

/// Empty for other protocols and for bytes that do not parse.
pub(crate) fn decode_assignment(bytes: &[u8]) -> Assignment {
    let mut reader = Reader::new(bytes);
    reader.i16().and_then(|_| partitions(&mut reader)).unwrap_or_default()
}

fn partitions(reader: &mut Reader<'_>) -> Result<Assignment, WireError> {
    let mut all = Assignment::new();
    for _ in 0..reader.i32()? {
        let topic = string(reader)?;
        for _ in 0..reader.i32()? {
            all.insert((topic.clone(), reader.i32()?));
        }
    }
    Ok(all)
}

fn string(reader: &mut Reader<'_>) -> Result<String, WireError> {
    Ok(String::from_utf8_lossy(reader.string(false)?).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encodings_are_those_of_kafkas_schema() {
        let subscription = encode_subscription(&["ab".to_owned()]);
        assert_eq!(&subscription[..], b"\0\x01\0\0\0\x01\0\x02ab\xff\xff\xff\xff\0\0\0\0");
        assert_eq!(decode_subscription(&subscription).topics, ["ab".to_owned()].into());
        let assignment = encode_assignment(&[("ab".to_owned(), 5)].into());
        assert_eq!(
            &assignment[..],
            b"\0\x01\0\0\0\x01\0\x02ab\0\0\0\x01\0\0\0\x05\xff\xff\xff\xff"
        );
    }
}
