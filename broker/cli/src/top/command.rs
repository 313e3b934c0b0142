//! The options of `top`, and its two modes: a full screen, or one printed report.

use super::report::Report;
use super::sample::{Sample, Sampler};
use super::screen::Screen;
use crate::connect::{Connect, Output};
use crate::interrupt::Interrupt;
use crate::metrics::MetricsFlags;
use crate::output::{json, lines, note, table};
use crate::position::duration;
use anyhow::Result;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use std::io::IsTerminal;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;
use std::time::Duration;

const INPUT_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The time between updates, over which rates are averaged
    #[arg(short, long, default_value = "2s", value_name = "DURATION", value_parser = duration)]
    interval: Duration,
    /// Print one report and exit; implied by `-o json`, and if the output is not a terminal
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    metrics: MetricsFlags,
}

pub fn run(args: &Args) -> Result<()> {
    let target = args.connect.target()?;
    let mut sampler = Sampler::new(target.client()?, args.metrics.clone());
    let first = sampler.sample()?;
    if args.once || args.connect.output == Output::Json || !std::io::stdout().is_terminal() {
        thread::sleep(args.interval);
        return print(&Report::new(Some(&first), &sampler.sample()?), args.connect.output);
    }
    let screen = Screen::new(target.bootstrap, Report::new(None, &first));
    let reports = sample_in_background(sampler, first, args.interval);
    let interrupt = Interrupt::on_signals()?;
    let shown = show(&mut ratatui::try_init()?, screen, &reports, &interrupt);
    ratatui::restore();
    shown
}

/// The thread keeps the keys responsive while the cluster is slow, and ends with the process.
fn sample_in_background(
    mut sampler: Sampler,
    mut old: Sample,
    interval: Duration,
) -> Receiver<Result<Report>> {
    let (sender, reports) = sync_channel(1);
    thread::spawn(move || {
        loop {
            thread::sleep(interval);
            let report = sampler.sample().map(|new| {
                let report = Report::new(Some(&old), &new);
                old = new;
                report
            });
            if sender.send(report).is_err() {
                return;
            }
        }
    });
    reports
}

fn show(
    terminal: &mut DefaultTerminal,
    mut screen: Screen,
    reports: &Receiver<Result<Report>>,
    interrupt: &Interrupt,
) -> Result<()> {
    let mut is_stale = true;
    while !interrupt.is_requested() {
        if let Ok(report) = reports.try_recv() {
            match report {
                Ok(report) => (screen.report, screen.failure) = (report, None),
                Err(error) => screen.failure = Some(format!("not current: {error:#}")),
            }
            is_stale = true;
        }
        if is_stale {
            terminal.draw(|frame| screen.draw(frame))?;
        }
        is_stale = event::poll(INPUT_POLL_INTERVAL)?;
        if is_stale && let Event::Key(key) = event::read()? {
            match key.code {
                KeyCode::Char('q') | KeyCode::Esc => break,
                KeyCode::Char('c') if key.modifiers == KeyModifiers::CONTROL => break,
                other => screen.press(other),
            }
        }
    }
    Ok(())
}

fn print(report: &Report, output: Output) -> Result<()> {
    if output == Output::Json {
        return json(&report.as_json());
    }
    report.notes.iter().for_each(|it| note(&format!("millrace: {it}")));
    lines([&report.summary])?;
    lines(report.warnings.iter().map(|it| format!("WARNING: {it}")))?;
    for section in report.sections.iter().filter(|section| !section.rows.is_empty()) {
        lines([""])?;
        table(&section.headings(), section.rows.iter().map(|row| section.cells(row)))?;
    }
    Ok(())
}
