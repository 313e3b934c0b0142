//! `millrace consume`: prints records to standard output as they arrive.

use crate::command::{Connect, Output};
use crate::start_position;
use anyhow::Result;
use client::{Isolation, ReadRecord, Start};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{BufWriter, Write};

#[derive(Debug, clap::Args)]
pub struct Args {
    topic: String,
    /// Where to start: beginning, end, an offset, or a UTC time like 2026-01-31T12:00:00Z
    #[arg(short, long, default_value = "beginning", value_parser = start_position::parse, value_name = "PLACE")]
    from: Start,
    /// Read this partition only
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Exit after this many records
    #[arg(short = 'n', long)]
    count: Option<u64>,
    /// Keep waiting for new records until Ctrl-C; implied by `--from end`
    #[arg(short = 'F', long)]
    follow: bool,
    /// Which transactional records to print
    #[arg(long, value_enum, default_value = "read_uncommitted", value_name = "LEVEL")]
    isolation: IsolationLevel,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationLevel {
    /// All records, including those of open and aborted transactions
    #[value(alias = "read-uncommitted")]
    ReadUncommitted,
    /// No aborted records, and nothing after the oldest open transaction
    #[value(alias = "read-committed")]
    ReadCommitted,
}

pub fn run(args: Args) -> Result<()> {
    let mut client = args.connect.client()?;
    let isolation = match args.isolation {
        IsolationLevel::ReadUncommitted => Isolation::ReadUncommitted,
        IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
    };
    let mut reader = client.isolated_reader(&args.topic, args.partition, args.from, isolation)?;
    // Starting from the end only makes sense when following.
    let follow = args.follow || args.from == Start::End;
    let mut left = args.count.unwrap_or(u64::MAX);
    // Stop at the current end offsets; otherwise a busy topic would never end.
    let ends = reader.ends()?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    while left > 0 && (follow || reader.lag_to(&ends) > 0) {
        for record in merge(reader.read()?).take(usize::try_from(left).unwrap_or(usize::MAX)) {
            match args.connect.output {
                Output::Json => writeln!(out, "{}", as_json(&record))?,
                Output::Table => out.write_all(&as_line(&record))?,
            }
            left -= 1;
        }
        out.flush()?;
    }
    Ok(())
}

/// Sorts by timestamp while keeping each partition in offset order: each record is sorted by the
/// highest timestamp of its partition so far.
fn merge(records: Vec<ReadRecord>) -> impl Iterator<Item = ReadRecord> {
    let mut latest = BTreeMap::new();
    let timed = records.into_iter().map(|record| {
        let latest = latest.entry(record.partition).or_insert(record.timestamp_ms);
        *latest = record.timestamp_ms.max(*latest);
        (*latest, record)
    });
    let mut timed: Vec<(i64, ReadRecord)> = timed.collect();
    timed.sort_by_key(|(time, _)| *time);
    timed.into_iter().map(|(_, record)| record)
}

/// Partition, offset, time, key and value, separated by tabs. Key and value are raw bytes; null is
/// a dash.
fn as_line(record: &ReadRecord) -> Vec<u8> {
    let time = start_position::show(record.timestamp_ms);
    let mut line = format!("{}\t{}\t{time}", record.partition, record.offset).into_bytes();
    for bytes in [&record.key, &record.value] {
        line.push(b'\t');
        line.extend_from_slice(bytes.as_deref().unwrap_or(b"-"));
    }
    line.push(b'\n');
    line
}

/// A string for valid UTF-8, otherwise a list of bytes; null stays null.
fn bytes_as_json(bytes: Option<&Vec<u8>>) -> Value {
    match bytes {
        None => Value::Null,
        Some(bytes) => match std::str::from_utf8(bytes) {
            Ok(text) => json!(text),
            Err(_) => json!(bytes),
        },
    }
}

fn as_json(record: &ReadRecord) -> Value {
    let headers =
        record.headers.iter().map(|(name, value)| json!([name, bytes_as_json(value.as_ref())]));
    json!({
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        "key": bytes_as_json(record.key.as_ref()),
        "value": bytes_as_json(record.value.as_ref()),
        "headers": headers.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::{as_json, as_line, merge};
    use client::ReadRecord;

    fn record(partition: i32, offset: i64, timestamp_ms: i64) -> ReadRecord {
        ReadRecord { partition, offset, timestamp_ms, key: None, value: None, headers: Vec::new() }
    }

    #[test]
    fn partitions_are_merged_by_time_and_each_stays_in_the_order_of_its_offsets() {
        let read = [(0, 7, 50), (0, 8, 10), (0, 9, 60), (1, 3, 20), (1, 4, 55), (1, 5, 30)];
        let read = read.map(|(partition, offset, time)| record(partition, offset, time));
        let merged = merge(read.to_vec()).map(|record| (record.partition, record.offset));
        assert_eq!(merged.collect::<Vec<_>>(), [(1, 3), (0, 7), (0, 8), (1, 4), (1, 5), (0, 9)]);
    }

    #[test]
    fn records_are_printed_with_their_position_and_null_differs_from_text() {
        let record = ReadRecord {
            value: Some(b"hello".to_vec()),
            headers: vec![("h".to_owned(), Some(vec![0xff]))],
            ..record(1, i64::MAX, 0)
        };
        let line = "1\t9223372036854775807\t1970-01-01T00:00:00.000Z\t-\thello\n";
        assert_eq!(as_line(&record), line.as_bytes());
        let json = as_json(&record);
        assert!(json["key"].is_null());
        assert_eq!(json["offset"].to_string(), "9223372036854775807");
        assert_eq!(
            (json["value"].as_str(), json["headers"][0][1][0].as_i64()),
            (Some("hello"), Some(255))
        );
    }

    #[test]
    fn binary_data_is_printed_unchanged() {
        let record = ReadRecord { value: Some(vec![0xff, 0]), ..record(0, 0, 0) };
        assert!(as_line(&record).ends_with(b"\t\xff\0\n"));
    }
}
