//! `millrace produce`: each line of standard input is a record.
//!
//! Records are sent as soon as the input pauses, and in large batches while it does not.

use crate::command::{Connect, Output};
use crate::encoding::{EncodingFlags, Field, SchemaFlags, Transcoder};
use crate::error_format::with_clause;
use crate::input::{IndentedObjects, Input, Lines};
use crate::output::{done, file_size, note};
use crate::position::now_ms;
use crate::progress;
use crate::record_json::{self, InputRecord};
use crate::topic::pair;
use anyhow::{Context, Result, anyhow, bail};
use clap::ValueEnum;
use clap::builder::NonEmptyStringValueParser;
use client::{BorrowedRecord, Codec, Writer};
use indicatif::ProgressBar;
use serde_json::json;
use std::io::IsTerminal;

#[derive(Debug, clap::Args)]
pub struct Args {
    topic: String,
    /// What each line holds
    #[arg(
        short,
        long,
        alias = "format",
        value_enum,
        default_value = "text",
        value_name = "FORMAT"
    )]
    input: InputFormat,
    /// The key of every record
    #[arg(long, value_name = "TEXT", conflicts_with = "key_separator")]
    key: Option<String>,
    /// Split each line into key and value at the first occurrence of this text
    #[arg(short, long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Treat a key or value equal to this text as null; a null value deletes its key from a
    /// compacted topic
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Send the bytes between line feeds unchanged: keep carriage returns and a byte order mark
    #[arg(long)]
    raw: bool,
    /// Write all records to this partition
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Choose partitions by key, and ignore those that JSON records name
    #[arg(long, conflicts_with = "partition")]
    repartition: bool,
    /// Compress batches
    #[arg(short, long, value_enum, default_value = "none")]
    codec: CodecName,
    /// A header for every record; may be repeated
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE", value_parser = pair)]
    headers: Vec<(String, String)>,
    #[command(flatten)]
    encoding: EncodingFlags,
    #[command(flatten)]
    schemas: SchemaFlags,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum InputFormat {
    /// A value, or a key and a value with --key-separator
    Text,
    /// A record as `consume -o json`, `kcat -J` or `rpk topic consume` prints it
    Json,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum CodecName {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<CodecName> for Codec {
    fn from(name: CodecName) -> Self {
        match name {
            CodecName::None => Codec::None,
            CodecName::Gzip => Codec::Gzip,
            CodecName::Snappy => Codec::Snappy,
            CodecName::Lz4 => Codec::Lz4,
            CodecName::Zstd => Codec::Zstd,
        }
    }
}

pub fn run(args: Args) -> Result<()> {
    if args.input == InputFormat::Json && (args.key_separator.is_some() || args.null.is_some()) {
        bail!("--key-separator and --null apply to text; a JSON record has a key and can be null");
    }
    if args.input == InputFormat::Json && args.key.is_some() {
        bail!("--key applies to text; a JSON record has its own key");
    }
    if let Some(separator) = args.key_separator.as_deref().filter(|it| looks_like_key(it)) {
        note(&format!(
            "millrace: -k is the key separator, so each line is split at `{separator}`; to give \
             every record that key, use --key"
        ));
    }
    let mut client = args.connect.client()?;
    let transcoder =
        Transcoder::for_writing(&args.encoding, &args.schemas, &args.topic, &args.connect)?;
    let mut writer = client.writer(&args.topic, args.partition, args.codec.into())?;
    let progress = match file_size(std::io::stdin()) {
        _ if std::io::stdin().is_terminal() => {
            note("one record per line; end with Ctrl-D");
            ProgressBar::hidden()
        }
        Some(bytes) => progress::bar(bytes, "{bytes}/{total_bytes}, {msg}"),
        None => progress::spinner("{bytes}, {msg}"),
    };
    let copied =
        copy(Lines::of(std::io::stdin(), args.raw), &args, &transcoder, &mut writer, &progress);
    progress.finish_and_clear();
    let written = writer.written();
    if let Err(error) = copied {
        let clause = format!("{written} records are acknowledged as written to {}", args.topic);
        return Err(with_clause(&error, &clause));
    }
    match args.connect.output {
        Output::Table => note(&format!("{written} records written to {}", args.topic)),
        Output::Json => done(Output::Json, "", &json!({"topic": args.topic, "written": written}))?,
    }
    Ok(())
}

/// In kcat and rpk, `-k` is the key. Separators are usually punctuation or white space.
fn looks_like_key(separator: &str) -> bool {
    separator.contains(char::is_alphanumeric) && !separator.starts_with('\\')
}

/// Writes lines until the input ends or a line is invalid. Lines before an invalid one are flushed.
fn copy(
    mut lines: Lines,
    args: &Args,
    transcoder: &Transcoder,
    writer: &mut Writer<'_>,
    progress: &ProgressBar,
) -> Result<()> {
    let (mut number, mut shown, mut has_noted) = (0u64, None, false);
    let (mut skipped, mut has_doubted) = (0u64, false);
    let mut objects = IndentedObjects::default();
    let ended = loop {
        if shown.replace(writer.written()) != Some(writer.written()) {
            progress.set_message(format!("{} records acknowledged", writer.written()));
        }
        let line = match lines.next() {
            Ok(Input::Line(line)) => line,
            Ok(Input::Pause) => {
                writer.flush()?;
                continue;
            }
            Ok(Input::End) => break objects.finish(),
            Err(error) => break Err(error),
        };
        number += 1;
        // In formats such as HL7 they separate the parts of one record.
        if number == 1 && lines.splits_at_returns() {
            let message = "carriage returns end the lines of this input; --raw keeps them as data";
            progress.suspend(|| note(&format!("millrace: {message}")));
        }
        progress.inc(line.len() as u64 + 1);
        let complete = match args.input {
            InputFormat::Text => Ok(Some((number, line))),
            InputFormat::Json => objects.push(number, line),
        };
        let (number, line) = match complete {
            Ok(Some(complete)) => complete,
            Ok(None) => continue,
            Err(error) => break Err(error),
        };
        let mut record = match record_of(&line, args, transcoder) {
            Ok(Some(record)) => record,
            Ok(None) => {
                skipped += 1;
                continue;
            }
            Err(reason) => break Err(anyhow!("line {number} {reason:#}")),
        };
        if let Some(missing) = record.partition.take_if(|it| *it as usize >= writer.partitions())
            && !std::mem::replace(&mut has_noted, true)
        {
            let message = format!("{} has no partition {missing}", args.topic);
            progress.suspend(|| note(&format!("millrace: {message}; placing such records by key")));
        }
        if !has_doubted && let Some(doubt) = record.doubtful_timestamp() {
            has_doubted = true;
            let message = format!("line {number} is sent as it is, but has {doubt}");
            progress.suspend(|| note(&format!("millrace: {message}")));
        }
        write(writer, &record)?;
    };
    if skipped > 0 && args.input == InputFormat::Text {
        progress.suspend(|| note(&format!("millrace: skipped {skipped} blank lines")));
    }
    writer.flush()?;
    ended
}

fn write(writer: &mut Writer<'_>, record: &InputRecord) -> Result<()> {
    let headers = record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
    Ok(writer.write_borrowed(&BorrowedRecord {
        partition: record.partition,
        timestamp_ms: record.timestamp_ms.unwrap_or_else(now_ms),
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: &headers.collect::<Vec<_>>(),
    })?)
}

/// The record of a line; `None` for a blank one that cannot be a record. In plain text it can.
fn record_of(line: &[u8], args: &Args, transcoder: &Transcoder) -> Result<Option<InputRecord>> {
    let may_skip = !args.raw || args.input == InputFormat::Json;
    match parse(line, args, transcoder) {
        Err(_) if may_skip && line.trim_ascii().is_empty() => Ok(None),
        parsed => parsed.map(Some),
    }
}

/// The record of a line, with the flags applied.
fn parse(line: &[u8], args: &Args, transcoder: &Transcoder) -> Result<InputRecord> {
    let mut record = match args.input {
        InputFormat::Text => text_record(line, args)?,
        InputFormat::Json => record_json::read(line)?,
    };
    let added = args.headers.iter().map(|(name, value)| (name.clone(), Some(value.clone().into())));
    record.headers.extend(added);
    record.key = record
        .key
        .map(|key| transcoder.encode(Field::Key, record.key_encoding, &mut record.headers, key))
        .transpose()?;
    record.value = record
        .value
        .map(|value| {
            transcoder.encode(Field::Value, record.value_encoding, &mut record.headers, value)
        })
        .transpose()?;
    record.partition = args.partition.or(record.partition.filter(|_| !args.repartition));
    Ok(record)
}

fn text_record(line: &[u8], args: &Args) -> Result<InputRecord> {
    let (key, value) = match &args.key_separator {
        None => (args.key.as_deref().map(str::as_bytes), line),
        Some(separator) => {
            let (key, value) = split(line, separator.as_bytes())
                .with_context(|| format!("has no `{separator}`"))?;
            (Some(key), value)
        }
    };
    let null = args.null.as_ref().map(String::as_bytes);
    let unless_null = |text: &[u8]| (Some(text) != null).then(|| text.to_vec());
    Ok(InputRecord {
        key: key.and_then(unless_null),
        value: unless_null(value),
        ..Default::default()
    })
}

fn split<'a>(line: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = line.windows(separator.len().max(1)).position(|window| window == separator)?;
    Some((&line[..at], &line[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::{looks_like_key, split, text_record as record};

    fn args(line: &str) -> Option<super::Args> {
        use clap::Parser;
        #[derive(Parser)]
        struct Program {
            #[command(flatten)]
            args: super::Args,
        }
        Program::try_parse_from(line.split(' ')).ok().map(|program| program.args)
    }

    #[test]
    fn an_invalid_line_reports_the_reason() {
        let args = args("produce t -k ::").unwrap();
        assert_eq!(record(b"a:b", &args).unwrap_err().to_string(), "has no `::`");
        assert_eq!(record(b"a::b", &args).unwrap().key.as_deref(), Some(&b"a"[..]));
    }

    #[test]
    fn an_empty_separator_is_rejected() {
        assert!(args("produce t -k ").is_none());
    }

    #[test]
    fn only_a_separator_with_letters_or_digits_looks_like_a_key() {
        assert!(["AAPL", "42", "user:7", "^N225", "東京"].into_iter().all(looks_like_key));
        assert!(![":", "::", " => ", "\t", "\x01", r"\t"].into_iter().any(looks_like_key));
    }

    #[test]
    fn null_differs_from_empty() {
        let args = args("produce t -k : --null NULL").unwrap();
        let parts = |line| record(line, &args).map(|record| (record.key, record.value)).unwrap();
        assert_eq!(parts(b"a:NULL"), (Some(b"a".to_vec()), None));
        assert_eq!(parts(b"NULL:"), (None, Some(Vec::new())));
        assert_eq!(parts(b":NULLs"), (Some(Vec::new()), Some(b"NULLs".to_vec())));
    }

    #[test]
    fn a_line_is_split_at_the_first_separator() {
        assert_eq!(split(b"a::b::c", b"::"), Some((&b"a"[..], &b"b::c"[..])));
        assert_eq!(split(b":", b":"), Some((&b""[..], &b""[..])));
        assert_eq!(split(b"abc", b":"), None);
        assert_eq!(split(b"abc", b""), None);
    }
}
