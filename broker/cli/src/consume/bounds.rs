//! The offsets at which `consume` starts and stops.

use super::args::Args;
use super::last;
use crate::output::note;
use crate::position::{Position, now_ms, show};
use anyhow::Result;
use client::{Consumer, Isolation, Partitions, Start, TopicOffsets};

pub enum Ends {
    /// Reading never ends.
    Open,
    /// Reading ends at this future time, whose offsets are not known yet.
    Time(i64),
    /// The first offsets that are not read. A partition that is not listed is not read.
    Offsets(TopicOffsets),
}

impl Ends {
    /// Without `--follow`, reading stops at the current end offsets at the latest; otherwise a busy
    /// topic would never end.
    pub fn locate(args: &Args, topics: &[String], consumer: &mut Consumer) -> Result<Ends> {
        let until = match args.until {
            None if args.follows() => return Ok(Ends::Open),
            Some(Position::At(Start::Time(ms))) if args.follows() && ms > now_ms() => {
                return Ok(Ends::Time(ms));
            }
            until => until.unwrap_or(Position::END),
        };
        if args.isolation() == Isolation::ReadCommitted && until == Position::END {
            return stable_ends(consumer, topics, args.partition).map(Ends::Offsets);
        }
        let mut offsets = until.locate(consumer, topics, args.partition)?;
        if let (Position::At(Start::Offset(offset)), true) = (until, args.follows()) {
            offsets.values_mut().for_each(|end| *end = offset);
        }
        Ok(Ends::Offsets(offsets))
    }

    pub fn of(&self, partition: &(String, i32)) -> i64 {
        match self {
            Ends::Offsets(ends) => ends.get(partition).copied().unwrap_or(0),
            Ends::Open | Ends::Time(_) => i64::MAX,
        }
    }

    /// The number of offsets between these positions and the ends, if those are known.
    pub fn distance(&self, positions: &TopicOffsets) -> Option<u64> {
        let left = |(partition, offset)| self.of(partition).saturating_sub(offset).max(0) as u64;
        let all = positions.iter().map(|(partition, offset)| left((partition, *offset)));
        matches!(self, Ends::Offsets(_)).then(|| all.fold(0, u64::saturating_add))
    }
}

/// The last stable offsets. Notes an open transaction, because an export would look complete.
fn stable_ends(
    consumer: &mut Consumer,
    topics: &[String],
    only: Option<i32>,
) -> Result<TopicOffsets> {
    let mut all = TopicOffsets::new();
    for topic in topics {
        // In this order, a record that arrives in between does not look like an open transaction.
        let ends = Partitions::of(consumer.client()).offsets(topic, only, Start::End)?;
        let stable = consumer.locate(std::slice::from_ref(topic), only, Start::End)?;
        let open = stable.iter().filter(|((_, index), offset)| Some(*offset) < ends.get(index));
        if let count @ 1.. = open.count() {
            note(&format!(
                "millrace: open transactions hide the later records of {count} partition(s); see \
                 `millrace txn list --topic {topic}`"
            ));
        }
        all.extend(stable);
    }
    Ok(all)
}

/// The first offset to read in each partition.
pub fn starts(args: &Args, consumer: &mut Consumer, ends: &Ends) -> Result<TopicOffsets> {
    let starts = args.from.locate(consumer, args.topics.names(), args.partition)?;
    if let Some(count) = args.last {
        let mut tops = consumer.locate(args.topics.names(), args.partition, Start::End)?;
        tops.iter_mut().for_each(|(partition, top)| *top = ends.of(partition).min(*top));
        return last::starts(consumer, &starts, tops, count as usize);
    }
    if let Position::At(from @ (Start::Offset(_) | Start::Time(_))) = args.from {
        let ends = consumer.locate(args.topics.names(), args.partition, Start::End)?;
        if let Some(message) = past_the_end(from, &starts, &ends) {
            note(&format!("millrace: {message}"));
        }
    }
    Ok(starts)
}

fn past_the_end(from: Start, starts: &TopicOffsets, ends: &TopicOffsets) -> Option<String> {
    match from {
        Start::Offset(offset) => {
            let mut shorter = ends.iter().filter(|(_, end)| **end < offset);
            let ((topic, partition), end) = shorter.next()?;
            let others = match shorter.count() {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            Some(format!(
                "offset {offset} is past the end of {topic}-{partition} (end offset {end}){others}; \
                 starting at the end"
            ))
        }
        Start::Time(ms) if starts == ends => Some(format!(
            "{} is past the end: no record is that recent; starting at the end",
            show(ms)
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(all: &[i64]) -> TopicOffsets {
        (0..).zip(all).map(|(index, offset)| (("t".to_owned(), index), *offset)).collect()
    }

    #[test]
    fn a_start_past_the_end_is_noted_and_a_start_at_the_end_is_not() {
        let ends = offsets(&[9, 5, 2]);
        let noted = past_the_end(Start::Offset(9), &ends, &ends).unwrap();
        assert!(noted.contains("past the end of t-1 (end offset 5) and 1 more"), "{noted}");
        assert_eq!(past_the_end(Start::Offset(2), &ends, &ends), None);
        assert!(past_the_end(Start::Time(7), &ends, &ends).is_some());
        assert_eq!(past_the_end(Start::Time(7), &offsets(&[8, 5, 2]), &ends), None);
    }
}
