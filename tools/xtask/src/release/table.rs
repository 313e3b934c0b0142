//! The table of what has passed on which commit, in Markdown.

use super::journal::{Entry, Journal, Outcome};

const COMMIT_CHARS: usize = 8;

/// A check without a result on `commit` shows its last result on another one.
pub fn render(checks: &[String], commit: &str, journal: &Journal) -> String {
    let mut rows = vec![["check", "result", "commit", "tests", "minutes"].map(str::to_owned)];
    let mut notes = Vec::new();
    let mut seconds = 0;
    for check in checks {
        let runs = journal.runs(check, commit);
        seconds += runs.iter().map(|run| run.seconds).sum::<u64>();
        notes.extend(notes_on(&runs));
        rows.push(match (runs.last(), journal.last_run(check)) {
            (Some(last), _) => row(last, result_of(last, runs.len())),
            (None, Some(other)) => {
                row(other, format!("not run; {} on another commit", word(other)))
            }
            (None, None) => [check, "not run", "", "", ""].map(str::to_owned),
        });
    }

    let passed = checks.iter().filter(|check| journal.has_passed(check, commit)).count();
    let total = format!(
        "{passed} of {} checks have passed on {}, in {} minutes",
        checks.len(),
        &commit[..COMMIT_CHARS],
        seconds.div_ceil(60)
    );
    let paragraphs = [aligned(&rows), notes.join("\n"), total];
    paragraphs.into_iter().filter(|text| !text.is_empty()).collect::<Vec<_>>().join("\n\n")
}

fn row(entry: &Entry, result: String) -> [String; 5] {
    let commit = entry.commit.chars().take(COMMIT_CHARS).collect();
    let minutes = entry.seconds.div_ceil(60).to_string();
    [entry.check.clone(), result, commit, entry.tests_passed.to_string(), minutes]
}

fn word(entry: &Entry) -> &'static str {
    match entry.outcome {
        Outcome::Passed => "passed",
        Outcome::Failed => "FAILED",
        Outcome::Skipped => "skipped",
    }
}

fn result_of(last: &Entry, runs: usize) -> String {
    match runs {
        1 => word(last).to_owned(),
        _ => format!("{} in run {runs}", word(last)),
    }
}

/// A failure stays listed after a later pass, because many checks draw their faults at random.
fn notes_on(runs: &[&Entry]) -> Vec<String> {
    let failures = runs.iter().filter(|run| run.outcome == Outcome::Failed);
    let mut notes: Vec<String> =
        failures.map(|run| format!("{}: failed; see {}", run.check, run.log.display())).collect();
    if let Some(last) = runs.last() {
        notes.extend(last.omissions.iter().map(|line| format!("{}: {line}", last.check)));
    }
    notes
}

/// The first row is the header.
fn aligned(rows: &[[String; 5]]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths: [usize; 5] = std::array::from_fn(width);
    let line = |row: &[String; 5]| {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        format!("| {} |", cells.collect::<Vec<_>>().join(" | "))
    };
    let mut lines: Vec<String> = rows.iter().map(line).collect();
    lines.insert(1, line(&widths.map(|width| "-".repeat(width))));
    lines.join("\n")
}
