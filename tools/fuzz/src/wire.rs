//! Targets for requests, record batches and peer frames. A request input is the API key and the
//! version, one byte each, followed by the body.

use bytes::Bytes;
use protocol::fetch::FetchRequestView;
use protocol::produce::ProduceRequestView;
use protocol::{RequestHeader, guard};
use record::{AppendRules, BatchBuilder, Codec, Scratch};

/// Bodies that Kafka's own serializers wrote.
const GOLDEN: &str = include_str!("../../../net/protocol/tests/data/golden.tsv");
const PARTITIONS_MAX: usize = 1000;

pub fn requests(api_key: Option<u8>) -> Vec<Vec<u8>> {
    let parse = |line: &str| {
        let [key, version, "request", hex] = line.split('\t').collect::<Vec<_>>()[..] else {
            return None;
        };
        let body = (0..hex.len() / 2).map(|at| u8::from_str_radix(&hex[2 * at..][..2], 16).ok());
        [key.parse().ok(), version.parse().ok()].into_iter().chain(body).collect()
    };
    let all = GOLDEN.lines().filter_map(parse);
    all.filter(|input: &Vec<u8>| api_key.is_none_or(|key| key == input[0])).collect()
}

/// The version and the body, if this node serves that version.
fn body_of(api_key: i16, input: &[u8]) -> Option<(i16, Bytes)> {
    let version = i16::from(*input.get(1)?);
    protocol::is_served(api_key, version).then(|| (version, Bytes::copy_from_slice(&input[2..])))
}

pub fn guard(input: &[u8]) -> bool {
    let _ = RequestHeader::parse(&mut Bytes::copy_from_slice(input));
    let api_key = input.first().map_or(-1, |key| i16::from(*key));
    let Some((version, body)) = body_of(api_key, input) else { return false };
    let Ok(canonical) = guard::check(api_key, version, body) else { return false };
    // A canonical body may be shorter, and so be allowed less memory.
    if let Ok(again) = guard::check(api_key, version, canonical.clone()) {
        assert_eq!(again, canonical, "the canonical form is a fixed point");
    }
    true
}

pub fn produce(input: &[u8]) -> bool {
    let parse = |(version, body)| ProduceRequestView::parse(body, version, PARTITIONS_MAX).ok();
    let Some(view) = body_of(0, input).and_then(parse) else { return false };
    let partitions: usize = view.topics().map(|topic| topic.partitions().count()).sum();
    assert_eq!(partitions, view.partition_count());
    let _ = view.transactional_id();
    true
}

pub fn fetch(input: &[u8]) -> bool {
    let parse = |(version, body)| FetchRequestView::parse(body, version, PARTITIONS_MAX).ok();
    let Some(view) = body_of(1, input).and_then(parse) else { return false };
    let partitions: usize = view.topics().map(|topic| topic.partitions().count()).sum();
    assert_eq!(partitions, view.partition_count());
    let forgotten: usize = view.forgotten_topics().map(|topic| topic.partitions().count()).sum();
    assert!(forgotten + view.rack_id().len() <= 3 * input.len());
    true
}

pub fn batches() -> Vec<Vec<u8>> {
    let build = |codec| {
        let mut builder = BatchBuilder::new().codec(codec);
        builder.push(1, Some(b"key"), Some(&[7; 40]), &[(b"name", None)]).expect("it fits");
        builder.push(2, None, None, &[]).expect("it fits");
        builder.finish().expect("it has records").to_vec()
    };
    [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd].map(build).into()
}

/// Corrects the length and the checksum first, or no mutation would get past them.
pub fn batch(input: &[u8]) -> bool {
    let mut sent = input.to_vec();
    if sent.len() > 21 {
        let (length, sum) = (sent.len() as u32 - 12, record::crc32c(&sent[21..]));
        sent[8..12].copy_from_slice(&length.to_be_bytes());
        sent[17..21].copy_from_slice(&sum.to_be_bytes());
    }
    let validated =
        record::validate_for_append(&sent, &AppendRules::default(), &mut Scratch::new(1 << 20));
    let Ok(validated) = validated else { return false };
    let mut stored = Vec::new();
    validated.write_to(&sent, &mut stored);
    assert_eq!(record::validate(&stored).ok(), Some(validated.header), "a stored batch is valid");
    true
}

/// A frame of each kind with a body of four bytes, and a hello.
pub fn peer_frames() -> Vec<Vec<u8>> {
    let frames = (0..6).map(|kind| [&[4, 0, 0, 0, kind][..], &[0; 23]].concat());
    frames.chain([[&b"\xcdRPC\x01\0\x01\0"[..], &[1; 120]].concat()]).collect()
}
