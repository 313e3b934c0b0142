//! The file of `group seek --to-file`: a topic, a partition and an offset on each line. rpk
//! separates them by spaces or tabs, and `kafka-consumer-groups.sh --export` by commas.

use anyhow::{Context, Result, bail, ensure};
use client::TopicOffsets;
use std::io::Read;
use std::path::Path;

const FILE_BYTES_MAX: u64 = 256 << 20;

/// Reads a file, or standard input for `-`.
pub fn read(path: &Path) -> Result<TopicOffsets> {
    let input: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(path)?),
    };
    let mut bytes = Vec::new();
    let length = input.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(length as u64 <= FILE_BYTES_MAX, "it has more than {FILE_BYTES_MAX} bytes");
    parse(&config::decode_properties(&bytes))
}

fn parse(text: &str) -> Result<TopicOffsets> {
    let mut offsets = TopicOffsets::new();
    for (number, line) in (1u64..).zip(text.replace("\r\n", "\n").split(['\n', '\r'])) {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (topic, partition, offset) = parse_line(line).with_context(|| {
            format!("line {number} is not TOPIC PARTITION OFFSET, with numbers from 0")
        })?;
        if offsets.insert((topic.to_owned(), partition), offset).is_some_and(|it| it != offset) {
            bail!("line {number} gives {topic}-{partition} a second offset");
        }
    }
    Ok(offsets)
}

fn parse_line(line: &str) -> Option<(&str, i32, i64)> {
    let fields: Vec<&str> = match line.contains(',') {
        true => line.split(',').map(|field| field.trim().trim_matches('"')).collect(),
        false => line.split_whitespace().collect(),
    };
    let [topic, partition, offset] = fields[..] else { return None };
    let (partition, offset): (i32, i64) = (partition.parse().ok()?, offset.parse().ok()?);
    (!topic.is_empty() && partition >= 0 && offset >= 0).then_some((topic, partition, offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_of_rpk_and_kafka_are_read_with_any_line_ends() {
        let offsets = parse("# saved\r\na 0 5\r\n\r\na\t1\t6\r\"b\", 0, 7\na,0,5").unwrap();
        let all = [("a", 0, 5), ("a", 1, 6), ("b", 0, 7)];
        let expected = all.map(|(topic, index, offset)| ((topic.to_owned(), index), offset));
        assert_eq!(offsets, TopicOffsets::from(expected));
    }

    #[test]
    fn an_invalid_or_contradictory_line_is_named() {
        for line in ["a 0", "a 1 2 3", "a 1 -1", "a -1 1", "a x 1", ",1,1", "a 1 1,000", "a 0 6"] {
            let error = parse(&format!("a 0 5\r\n{line}")).unwrap_err().to_string();
            assert!(error.starts_with("line 2 "), "{line}: {error}");
        }
    }
}
