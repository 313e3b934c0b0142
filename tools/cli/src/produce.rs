//! `millrace produce`: each line of standard input is a record.
//!
//! Records are sent as soon as the input pauses, and in large batches while it does not.

use crate::command::{Connect, Output};
use crate::lines::{Input, Lines};
use crate::output::{done, note};
use crate::text_line::text_of;
use crate::topic::pair;
use anyhow::{Result, anyhow, bail};
use clap::ValueEnum;
use clap::builder::NonEmptyStringValueParser;
use client::{Codec, NewRecord, Writer};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;
use std::io::IsTerminal;
use std::time::{SystemTime, UNIX_EPOCH};

#[derive(Debug, clap::Args)]
pub struct Args {
    topic: String,
    /// Split each line into key and value at the first occurrence of this text
    #[arg(short, long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Treat a key or value equal to this text as null; a null value deletes its key from a
    /// compacted topic
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Keep a leading byte order mark and the carriage returns of Windows line ends
    #[arg(long)]
    raw: bool,
    /// Write all records to this partition
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Compress batches
    #[arg(short, long, value_enum, default_value = "none")]
    codec: CodecName,
    /// A header for every record; may be repeated
    #[arg(long = "header", value_name = "KEY=VALUE", value_parser = pair)]
    headers: Vec<(String, String)>,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum CodecName {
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
    let mut client = args.connect.client()?;
    let mut writer = client.writer(&args.topic, args.partition, args.codec.into())?;
    // The spinner is hidden if standard error is not a terminal.
    let mut progress = ProgressBar::new_spinner();
    if std::io::stdin().is_terminal() {
        note("one record per line; end with Ctrl-D");
        progress = ProgressBar::hidden();
    }
    progress.set_style(ProgressStyle::with_template("{spinner} {pos} records acknowledged")?);
    let copied = copy(Lines::of(std::io::stdin()), &args, &mut writer, &progress);
    progress.finish_and_clear();
    let written = writer.written();
    if let Err(error) = copied {
        bail!("{error:#}; {written} records are acknowledged");
    }
    match args.connect.output {
        Output::Table => note(&format!("{written} records written to {}", args.topic)),
        Output::Json => done(Output::Json, "", &json!({"topic": args.topic, "written": written}))?,
    }
    Ok(())
}

/// Writes lines until the input ends or a line is invalid. Lines before an invalid one are flushed.
fn copy(
    mut lines: Lines,
    args: &Args,
    writer: &mut Writer<'_>,
    progress: &ProgressBar,
) -> Result<()> {
    let mut number = 0u64;
    let ended = loop {
        progress.set_position(writer.written());
        let line = match lines.next() {
            Ok(Input::Line(line)) => line,
            Ok(Input::Pause) => {
                writer.flush()?;
                continue;
            }
            Ok(Input::End) => break Ok(()),
            Err(error) => break Err(error),
        };
        number += 1;
        let text = if args.raw { Ok(&line[..]) } else { text_of(&line, number) };
        match text.and_then(|text| record(text, args)) {
            Ok(record) => writer.write(&record)?,
            Err(reason) => break Err(anyhow!("line {number} {reason}")),
        }
    };
    writer.flush()?;
    ended
}

/// Parses a line into a record, or returns why the line is invalid.
fn record(line: &[u8], args: &Args) -> Result<NewRecord, String> {
    let (key, value) = match &args.key_separator {
        None => (None, line),
        Some(separator) => {
            let (key, value) =
                split(line, separator.as_bytes()).ok_or_else(|| format!("has no `{separator}`"))?;
            (Some(key), value)
        }
    };
    let null = args.null.as_ref().map(String::as_bytes);
    let unless_null = |text: &[u8]| (Some(text) != null).then(|| text.to_vec());
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(NewRecord {
        key: key.and_then(unless_null),
        value: unless_null(value),
        headers: args
            .headers
            .iter()
            .map(|(name, value)| (name.clone(), value.clone().into_bytes()))
            .collect(),
        timestamp_ms: i64::try_from(now.as_millis()).unwrap_or(i64::MAX),
    })
}

fn split<'a>(line: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = line.windows(separator.len().max(1)).position(|window| window == separator)?;
    Some((&line[..at], &line[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::{record, split};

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
        assert_eq!(record(b"a:b", &args).unwrap_err(), "has no `::`");
        assert_eq!(record(b"a::b", &args).unwrap().key.as_deref(), Some(&b"a"[..]));
    }

    #[test]
    fn an_empty_separator_is_rejected() {
        assert!(args("produce t -k ").is_none());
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
