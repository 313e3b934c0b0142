//! The cells of a report's tables. The first line of a table is its header.

use crate::limits::HostSpeed;
use crate::results::{
    Comparison, Figure, Results, Row, Section, median, range, range_text, rounded,
};
use crate::systems::{Durability, System};

pub type Cells = Vec<Vec<String>>;

/// A figure stands in the column of the durability with which it was measured.
pub fn of_section(results: &Results, section: &Section) -> Cells {
    let rows = results.rows(section);
    let mut columns = Vec::new();
    let mut add = |title: &str, cell: &dyn Fn(Row<'_>) -> Option<String>| {
        let cells: Vec<_> = rows.iter().map(|row| cell(*row).unwrap_or_default()).collect();
        if cells.iter().any(|cell| !cell.is_empty()) {
            columns.push([vec![title.to_owned()], cells].concat());
        }
    };
    add("point", &|row| Some(format!("{} {}", row.point, row.variant).trim_end().to_owned()));
    add("measure", &|row| Some(row.metric.name.to_owned()));
    // A comparison of builds is not published, and must show an overload as a loss.
    let is_shown = |it: &Figure<'_>| results.compares_builds() || !it.is_withheld();
    let ratio = |row: Row<'_>, left, right| {
        let both =
            row.compare(left, right).filter(|it| is_shown(&it.left) && is_shown(&it.right))?;
        let rounds: Vec<_> = both.rounds().iter().map(Comparison::ratio).collect();
        Some(rounded(median(&rounds)?) + &range_text(range(&rounds)?))
    };
    let has_broker = !["aeron", "echo"].contains(&section.scenario.as_str());
    for (durability, level) in [(Durability::Memory, "unsynced"), (Durability::Synced, "synced")] {
        for (side, name) in results.sides.iter().enumerate().rev() {
            let name = if has_broker { name } else { &section.scenario };
            add(&format!("{name}, {level}"), &|row| {
                let figure = row.figure(side, durability)?;
                Some(if is_shown(&figure) { figure.text() } else { "overloaded".to_owned() })
            });
            add("its setting", &|row| {
                let best = &row.figure(side, durability)?.samples[0].variant;
                let mut others = section.samples.iter().filter(|it| it.side == side);
                let is_choice = others.any(|it| it.variant != *best) && row.variant.is_empty();
                is_choice.then(|| best.clone())
            });
        }
        add("ratio", &|row| ratio(row, durability, durability));
        if !results.compares_builds() {
            add("host's limit", &|row| {
                let figure = row.figure(results.sides.len().checked_sub(1)?, durability)?;
                let limit = figure.limit(section).filter(|_| is_shown(&figure))?;
                Some(figure.with_unit(limit.value))
            });
        }
    }
    if results.sides == [System::Kafka.title(), System::Millrace.title()] {
        add("ratio of the defaults", &|row| ratio(row, Durability::Memory, Durability::Synced));
    }
    let lines = 0..columns.first().map_or(0, Vec::len);
    lines.map(|line| columns.iter().map(|column| column[line].clone()).collect()).collect()
}

pub fn of_host(results: &Results) -> Cells {
    let line = |(at, name): (usize, &str)| {
        let values: Vec<f64> = results.probes.iter().map(|it| it.values()[at]).collect();
        let middle = median(&values).filter(|it| *it > 0.0)?;
        Some(vec![name.to_owned(), rounded(middle) + &range_text(range(&values)?)])
    };
    let lines = HostSpeed::NAMES.into_iter().enumerate().filter_map(line);
    [vec!["the host alone".to_owned(), "median".to_owned()]].into_iter().chain(lines).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::Suite;

    fn first_line(results: &Results) -> String {
        of_section(results, &results.sections[0])[1][2..].join(" | ")
    }

    #[test]
    fn a_ratio_is_the_median_of_the_rounds_with_their_range() {
        let rounds = [[100.0, 200.0], [200.0, 300.0], [100.0, 400.0]];
        let line = first_line(&Results::example(Suite::Headline, "MB/s in", &rounds));
        assert_eq!(line, "300 MB/s (200–400) | 100 MB/s (100–200) | 2.00 (1.50–4.00)");
    }

    #[test]
    fn one_overloaded_window_withholds_a_latency_and_its_ratio() {
        let mut results = Results::example(Suite::General, "produce p50", &[[900.0, 300.0]; 2]);
        results.sections[0].samples[0].withhold_latencies();
        assert_eq!(first_line(&results), "300 µs | overloaded");
    }

    #[test]
    fn kafka_is_compared_with_the_thread_pools_that_are_better_for_the_metric() {
        for (metric, best) in [("MB/s in", "default"), ("CPU per GB", "fitted")] {
            let mut results = Results::example(Suite::Headline, metric, &[[4.0, 1.0], [5.0, 1.0]]);
            results.sections[0].samples[0].variant = "fitted".to_owned();
            results.sections[0].samples[2].variant = "default".to_owned();
            assert!(first_line(&results).contains(best), "{metric}");
        }
    }
}
