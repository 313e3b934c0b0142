//! Draws a report, and scrolls its tables.

use super::report::{Report, Section, Unit};
use crate::output::printable;
use ratatui::Frame;
use ratatui::crossterm::event::KeyCode;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style};
use ratatui::text::Line;
use ratatui::widgets::{Block, Borders, Row, Table};

const KEYS: &str = "q quit   tab next table   ↑ ↓ PgUp PgDn scroll";
const PAGE_ROWS: usize = 10;
/// The title and the headings.
const HEADER_LINES: usize = 2;
const COLUMN_WIDTH_MIN: usize = 7;

pub struct Screen {
    title: String,
    pub report: Report,
    /// Why the report is not current.
    pub failure: Option<String>,
    focus: usize,
    /// The first visible row of each table.
    scrolled: [usize; 3],
}

impl Screen {
    pub fn new(title: String, report: Report) -> Self {
        Self { title, report, failure: None, focus: 1, scrolled: [0; 3] }
    }

    pub fn press(&mut self, key: KeyCode) {
        let (tables, first) = (self.scrolled.len(), &mut self.scrolled[self.focus]);
        match key {
            KeyCode::Tab => self.focus = (self.focus + 1) % tables,
            KeyCode::BackTab => self.focus = (self.focus + tables - 1) % tables,
            KeyCode::Down | KeyCode::Char('j') => *first += 1,
            KeyCode::Up | KeyCode::Char('k') => *first = first.saturating_sub(1),
            KeyCode::PageDown => *first += PAGE_ROWS,
            KeyCode::PageUp => *first = first.saturating_sub(PAGE_ROWS),
            KeyCode::Home => *first = 0,
            _ => {}
        }
    }

    pub fn draw(&mut self, frame: &mut Frame<'_>) {
        let free = frame.area().height.saturating_sub(3);
        let warned = free.min(self.report.warnings.len() as u16);
        let lines = [1, warned, free - warned, 1, 1].map(Constraint::Length);
        let [header, warnings, body, message, keys] = Layout::vertical(lines).areas(frame.area());
        for (text, row) in self.report.warnings.iter().zip(warnings.rows()) {
            let text = printable(&format!("WARNING: {text}"));
            frame.render_widget(Line::styled(text, Style::new().fg(Color::Red).bold()), row);
        }
        let title = printable(&format!("{}   {}", self.title, self.report.summary));
        frame.render_widget(Line::styled(title, Style::new().bold()), header);
        if let Some(text) = self.failure.as_ref().or(self.report.notes.first()) {
            let color = if self.failure.is_some() { Color::Red } else { Color::Yellow };
            frame.render_widget(Line::styled(printable(text), color), message);
        }
        frame.render_widget(Line::styled(KEYS, Style::new().dim()), keys);
        let wanted = self.report.sections.each_ref().map(|it| it.rows.len() + HEADER_LINES + 1);
        let heights = share(wanted, body.height.into()).map(|it| Constraint::Length(it as u16));
        for (at, area) in Layout::vertical(heights).areas::<3>(body).into_iter().enumerate() {
            let section = &self.report.sections[at];
            let visible = usize::from(area.height).saturating_sub(HEADER_LINES);
            self.scrolled[at] = self.scrolled[at].min(section.rows.len().saturating_sub(visible));
            draw_table(frame, area, section, self.scrolled[at], at == self.focus);
        }
    }
}

/// Divides lines evenly, and gives those that a short table does not need to the longer ones.
fn share(wanted: [usize; 3], mut lines: usize) -> [usize; 3] {
    let (mut order, mut heights) = ([0, 1, 2], [0; 3]);
    order.sort_by_key(|at| wanted[*at]);
    for (served, at) in order.into_iter().enumerate() {
        heights[at] = wanted[at].min(lines / (wanted.len() - served));
        lines -= heights[at];
    }
    heights
}

fn draw_table(
    frame: &mut Frame<'_>,
    area: Rect,
    section: &Section,
    first: usize,
    is_focused: bool,
) {
    let visible = section.rows.iter().skip(first).take(area.height.into());
    let rows: Vec<Vec<String>> = visible.map(|row| section.cells(row)).collect();
    let is_text = |at: usize| matches!(section.columns[at].2, Unit::Text);
    let row = |cells: Vec<String>| {
        let lines = cells.into_iter().map(Line::from).enumerate();
        Row::new(lines.map(|(at, line)| if is_text(at) { line } else { line.right_aligned() }))
    };
    let headings: Vec<String> = section.headings().into_iter().map(str::to_owned).collect();
    let widths = (0..headings.len()).map(|at| {
        let longest = rows.iter().chain([&headings]).map(|cells| cells[at].len()).max();
        match at {
            0 => Constraint::Fill(1),
            _ => Constraint::Length(longest.unwrap_or(0).max(COLUMN_WIDTH_MIN) as u16),
        }
    });
    let widths: Vec<Constraint> = widths.collect();
    let style = if is_focused { Style::new().fg(Color::Cyan) } else { Style::new() };
    let title = format!("{} ({}) ", section.title, section.rows.len());
    let table = Table::new(rows.into_iter().map(row), widths)
        .header(row(headings).style(style.bold()))
        .column_spacing(2)
        .block(Block::new().borders(Borders::TOP).border_style(style).title(title));
    frame.render_widget(table, area);
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::report;
    use super::*;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    fn drawn(screen: &mut Screen, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn all_tables_are_drawn_and_a_short_one_scrolls() {
        let mut screen = Screen::new("a:1".to_owned(), report());
        let text = drawn(&mut screen, 80, 24);
        for part in ["shards (1)", "50 %", "2.00 KiB", r"g\u{1b}[2J", "1,234"] {
            assert!(text.contains(part), "{part}\n{text}");
        }
        assert!(drawn(&mut screen, 80, 12).contains("2.00 KiB"));
        screen.press(KeyCode::PageDown);
        assert!(!drawn(&mut screen, 80, 12).contains("2.00 KiB"));
        screen.report.warnings.push("fenced nodes (1): 2".to_owned());
        assert!(drawn(&mut screen, 80, 12).contains("WARNING: fenced nodes (1): 2"));
        assert!(drawn(&mut screen, 3, 3).contains("a:1"));
    }
}
