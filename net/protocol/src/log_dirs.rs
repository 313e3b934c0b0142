//! DescribeLogDirs response version 5, which `kafka-protocol` 0.18 lacks. It adds a flag for
//! cordoned directories, which receive no new partitions (KIP-1066). The message type has no field for
//! it, so it travels as a tagged field that is never encoded as one.
//!
//! Millrace adds a tagged field of its own. In a request it asks what the directories hold besides
//! replicas, and in the response it lists that: a compact array of directory and path (compact
//! strings), kind (int8) and bytes (int64). Kafka and earlier releases ignore it.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};

use crate::header::str_bytes;
use crate::wire::{Reader, WireError, WriteWire};

/// First version with the cordoned flag.
pub(crate) const CORDONED_FROM: i16 = 5;

/// No tag on the wire is negative.
const CORDONED_TAG: i32 = -1;

/// Far above the tags that Kafka assigns, which count from 0.
const CONTENTS_TAG: i32 = 10_000;

/// In AlterReplicaLogDirs, this partition index makes the topic's name that of a stray directory,
/// which is to be deleted.
pub const DELETE_STRAY_INDEX: i32 = -0x4d52;

/// What a [`DirContent`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ContentKind {
    /// Records that no replica holds, kept until an operator deletes them.
    Stray = 0,
    /// The spill log of an offline replica.
    SpillLog = 1,
    /// A copy of a WAL that other directories have yet to replace.
    WalCopy = 2,
    /// Files that the node has yet to release, such as those of a replica that has just moved.
    Unreleased = 3,
}

/// Something in a log directory that is not a replica, and that may exist nowhere else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirContent {
    /// The entry of `log.dirs`.
    pub dir: String,
    /// Its own path.
    pub path: String,
    pub kind: ContentKind,
    /// Zero unless it is a stray.
    pub bytes: u64,
}

/// The request for the report on the directories' contents. It lists no replicas.
pub fn contents_request() -> DescribeLogDirsRequest {
    let mut request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    request.unknown_tagged_fields.insert(CONTENTS_TAG, Bytes::from_static(&[0]));
    request
}

/// Whether a request asks for the report.
pub fn asks_for_contents(request: &DescribeLogDirsRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&CONTENTS_TAG)
}

/// Adds the report to a response.
pub fn set_contents(response: &mut DescribeLogDirsResponse, contents: &[DirContent]) {
    let mut out = BytesMut::new();
    out.put_array_len(true, Some(contents.len()));
    for content in contents {
        out.put_string(true, &content.dir);
        out.put_string(true, &content.path);
        out.put_u8(content.kind as u8);
        out.put_u64(content.bytes);
    }
    response.unknown_tagged_fields.insert(CONTENTS_TAG, out.freeze());
}

/// The report; `None` if the broker has sent none that can be read.
pub fn contents(response: &DescribeLogDirsResponse) -> Option<Vec<DirContent>> {
    let mut r = Reader::new(response.unknown_tagged_fields.get(&CONTENTS_TAG)?);
    let mut contents = Vec::new();
    for _ in 0..r.array_len(true).ok()? {
        let mut string = || Some(String::from_utf8_lossy(r.string(true).ok()?).into_owned());
        let (dir, path) = (string()?, string()?);
        let kind = match r.i8().ok()? {
            0 => ContentKind::Stray,
            1 => ContentKind::SpillLog,
            2 => ContentKind::WalCopy,
            _ => ContentKind::Unreleased,
        };
        contents.push(DirContent { dir, path, kind, bytes: r.i64().ok()?.try_into().ok()? });
    }
    Some(contents)
}

/// Marks a directory of a DescribeLogDirs response as cordoned, if `version` has that flag.
pub fn set_cordoned(dir: &mut DescribeLogDirsResult, version: i16) {
    if version >= CORDONED_FROM {
        dir.unknown_tagged_fields.insert(CORDONED_TAG, Bytes::new());
    }
}

/// Whether a directory of a DescribeLogDirs response is cordoned.
pub fn is_cordoned(dir: &DescribeLogDirsResult) -> bool {
    dir.unknown_tagged_fields.contains_key(&CORDONED_TAG)
}

pub(crate) fn decode(body: &Bytes) -> Result<DescribeLogDirsResponse, WireError> {
    let string = |s: &[u8]| str_bytes(body.slice_ref(s));
    let mut r = Reader::new(body);
    let mut out = DescribeLogDirsResponse::default()
        .with_throttle_time_ms(r.i32()?)
        .with_error_code(r.i16()?);
    for _ in 0..r.array_len(true)? {
        let mut dir = DescribeLogDirsResult::default()
            .with_error_code(r.i16()?)
            .with_log_dir(string(r.string(true)?));
        for _ in 0..r.array_len(true)? {
            let name = TopicName(string(r.string(true)?));
            let mut topic = DescribeLogDirsTopic::default().with_name(name);
            for _ in 0..r.array_len(true)? {
                let partition = DescribeLogDirsPartition::default()
                    .with_partition_index(r.i32()?)
                    .with_partition_size(r.i64()?)
                    .with_offset_lag(r.i64()?)
                    .with_is_future_key(r.bool()?);
                r.skip_tagged_fields()?;
                topic.partitions.push(partition);
            }
            r.skip_tagged_fields()?;
            dir.topics.push(topic);
        }
        dir.total_bytes = r.i64()?;
        dir.usable_bytes = r.i64()?;
        if r.bool()? {
            set_cordoned(&mut dir, CORDONED_FROM);
        }
        r.skip_tagged_fields()?;
        out.results.push(dir);
    }
    for _ in 0..r.uvarint()? {
        let (tag, size) = (r.uvarint()?, r.uvarint()?);
        let field = r.take(size as usize)?;
        if tag == CONTENTS_TAG as u32 {
            out.unknown_tagged_fields.insert(CONTENTS_TAG, body.slice_ref(field));
        }
    }
    Ok(out)
}

pub(crate) fn encode(response: &DescribeLogDirsResponse, out: &mut BytesMut) {
    out.put_i32(response.throttle_time_ms);
    out.put_i16(response.error_code);
    out.put_array_len(true, Some(response.results.len()));
    for dir in &response.results {
        out.put_i16(dir.error_code);
        out.put_string(true, &dir.log_dir);
        out.put_array_len(true, Some(dir.topics.len()));
        for topic in &dir.topics {
            out.put_string(true, &topic.name);
            out.put_array_len(true, Some(topic.partitions.len()));
            for partition in &topic.partitions {
                out.put_i32(partition.partition_index);
                out.put_i64(partition.partition_size);
                out.put_i64(partition.offset_lag);
                out.put_u8(partition.is_future_key.into());
                out.put_no_tags(true);
            }
            out.put_no_tags(true);
        }
        out.put_i64(dir.total_bytes);
        out.put_i64(dir.usable_bytes);
        out.put_u8(is_cordoned(dir).into());
        out.put_no_tags(true);
    }
    let contents = response.unknown_tagged_fields.get(&CONTENTS_TAG);
    out.put_uvarint(contents.is_some().into());
    if let Some(contents) = contents {
        out.put_uvarint(CONTENTS_TAG as u32);
        out.put_uvarint(contents.len() as u32);
        out.put_slice(contents);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_contents_are_unchanged_and_survive_version_5() {
        let (dir, path) = ("/a".to_owned(), "/a/s".to_owned());
        let listed = vec![DirContent { dir, path, kind: ContentKind::SpillLog, bytes: 7 }];
        let (mut response, mut out) = (DescribeLogDirsResponse::default(), BytesMut::new());
        assert_eq!(contents(&response), None);
        set_contents(&mut response, &listed);
        let golden = b"\x02\x03/a\x05/a/s\x01\0\0\0\0\0\0\0\x07";
        assert_eq!(response.unknown_tagged_fields[&CONTENTS_TAG], golden[..]);
        encode(&response, &mut out);
        assert_eq!(contents(&decode(&out.freeze()).unwrap()), Some(listed));
    }
}
