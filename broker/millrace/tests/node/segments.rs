//! Partitions of several segments: writing them, fetching their batches, and tampering with their
//! files.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use client::{Client, Codec, Connection, NewRecord};
use protocol::ErrorCode;
use record::BatchHeader;

use super::eventually;
use super::requests::{BY_NAME_MAX, fetch, known};

/// The smallest segments that a topic may have; ten large records fill one.
pub const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "1048576");
pub const LARGE_BYTES: usize = 100_000;

pub fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as i64
}

/// Writes one batch of one record, and retries until it is acknowledged.
pub fn write_record(address: &str, partition: i32, key: u32, value: Option<Vec<u8>>) {
    let key = Some(key.to_string().into_bytes());
    let record = NewRecord { key, value, timestamp_ms: now_ms(), ..Default::default() };
    eventually("the record is acknowledged", || {
        let mut client = Client::connect(address).ok()?;
        let mut writer = client.writer("t", Some(partition), Codec::None).ok()?;
        writer.write(&record).and_then(|()| writer.flush()).ok()
    });
}

/// Writes a large record for each key to partition 0 of topic `t`.
pub fn write_large(address: &str, keys: Range<u32>) {
    keys.for_each(|key| write_record(address, 0, key, Some(vec![b'v'; LARGE_BYTES])));
}

/// The batches of one fetch response for partition 0 of `t`.
pub fn fetch_batches(connection: &mut Connection, offset: i64) -> Result<Vec<u8>, ErrorCode> {
    let mut request = fetch("t", 0..1);
    request.topics[0].partitions[0].fetch_offset = offset;
    let mut response = connection.call_up_to(&request, BY_NAME_MAX).expect("a response");
    let partition = response.responses.remove(0).partitions.remove(0);
    match known(partition.error_code) {
        ErrorCode::None => Ok(partition.records.unwrap_or_default().to_vec()),
        error => Err(error),
    }
}

pub fn headers(batches: &[u8]) -> Vec<BatchHeader> {
    record::batches(batches).map_while(Result::ok).map(|batch| batch.header).collect()
}

/// The keys with a value that one node serves from `offset` on, or the first error.
pub fn fetch_keys(
    connection: &mut Connection,
    mut offset: i64,
) -> Result<BTreeSet<u32>, ErrorCode> {
    let mut keys = BTreeSet::new();
    loop {
        let batches = fetch_batches(connection, offset)?;
        if batches.is_empty() {
            return Ok(keys);
        }
        for batch in record::batches(&batches).map(|batch| batch.expect("a batch")) {
            offset = batch.header.next_offset();
            for record in batch.records().expect("it is not compressed") {
                let record = record.expect("a record");
                let key = String::from_utf8_lossy(record.key.expect("a key")).parse::<u32>();
                keys.extend(key.ok().filter(|_| record.value.is_some()));
            }
        }
    }
}

/// The `.log` files of a partition directory, oldest first.
pub fn segment_files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    files
}

/// The content of all segments of a partition directory, in order.
pub fn stored_bytes(dir: &Path) -> Vec<u8> {
    let files = segment_files(dir).into_iter().filter_map(|file| std::fs::read(file).ok());
    files.collect::<Vec<_>>().concat()
}

/// Removes the segment file, and with `indexes` the other files of that segment.
pub fn remove_segment(file: &Path, indexes: bool) {
    std::fs::remove_file(file).expect("the segment exists");
    for extension in ["index", "timeindex", "snapshot"].into_iter().filter(|_| indexes) {
        let _ = std::fs::remove_file(file.with_extension(extension));
    }
}

/// Flips a bit in the records of the segment's `nth` batch, in place; returns that batch's offset.
pub fn flip_bit(file: &Path, nth: usize) -> i64 {
    use std::os::unix::fs::FileExt;
    let bytes = std::fs::read(file).expect("the segment exists");
    let batches = headers(&bytes);
    let position = batches[..=nth].iter().map(|batch| batch.size).sum::<usize>() - 2;
    let file = std::fs::File::options().write(true).open(file).expect("it is writable");
    file.write_all_at(&[bytes[position] ^ 1], position as u64).expect("it is written");
    batches[nth].base_offset
}

/// The value of `millrace_<name>` at the metrics endpoint `address`.
pub fn metric(address: &str, name: &str) -> f64 {
    let mut stream = std::net::TcpStream::connect(address).expect("the node accepts");
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").expect("the request is sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    let prefix = format!("millrace_{name} ");
    let value = response.lines().find_map(|line| line.strip_prefix(&prefix));
    value.unwrap_or_else(|| panic!("no metric {name}")).parse().expect("a number")
}
