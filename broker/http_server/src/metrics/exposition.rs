//! Writes metric families in the OpenMetrics text format.
//!
//! `prometheus_client` would need a map entry for each of some 100,000 series per scrape.

use std::borrow::Cow;
use std::fmt::{Display, Write};
use std::hash::{DefaultHasher, Hash, Hasher};

use context::HistogramBuckets;

/// A group id may have 32 KiB, and appears in many series.
const LABEL_BYTES_MAX: usize = 255;
const REPLACEMENT: char = char::REPLACEMENT_CHARACTER;

/// Rendered labels, without braces, each with the source of its values.
pub(super) type Rows<T> = Vec<(String, T)>;

/// A page without its end marker.
#[derive(Default)]
pub(super) struct Exposition(pub(super) String);

impl Exposition {
    /// A gauge with a sample for each row that has a value.
    pub(super) fn gauge<T, V: Display>(
        &mut self,
        name: &str,
        help: &str,
        rows: &[(String, T)],
        value: impl Fn(&T) -> Option<V>,
    ) {
        self.header(name, "gauge", help);
        self.samples(name, rows, value);
    }

    /// A counter; its samples get the suffix `_total`.
    pub(super) fn counter<T, V: Display>(
        &mut self,
        name: &str,
        help: &str,
        rows: &[(String, T)],
        value: impl Fn(&T) -> V,
    ) {
        self.header(name, "counter", help);
        self.samples(&format!("{name}_total"), rows, |row| Some(value(row)));
    }

    /// A gauge without labels.
    pub(super) fn single(&mut self, name: &str, help: &str, value: Option<impl Display>) {
        self.gauge(name, help, &[(String::new(), ())], |()| value.as_ref());
    }

    /// A counter without labels.
    pub(super) fn single_counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.counter(name, help, &[(String::new(), ())], |()| &value);
    }

    /// A histogram in seconds, with a series for each row that has observations.
    pub(super) fn histogram<T>(
        &mut self,
        name: &str,
        help: &str,
        rows: &[(String, T)],
        buckets: impl Fn(&T) -> HistogramBuckets,
    ) {
        self.header(name, "histogram", help);
        let bounds = HistogramBuckets::BOUNDS_US.map(|us| match us % 1_000_000 {
            0 => format!("{}.0", us / 1_000_000),
            _ => (us as f64 / 1e6).to_string(),
        });
        let all = rows.iter().map(|(labels, row)| (labels, buckets(row)));
        for (labels, buckets) in all.filter(|(_, buckets)| buckets.count() > 0) {
            let mut count = 0;
            for (le, within) in
                bounds.iter().map(String::as_str).chain(["+Inf"]).zip(buckets.counts)
            {
                count += within;
                let _ = writeln!(self.0, "{name}_bucket{{{labels},le=\"{le}\"}} {count}");
            }
            let _ = writeln!(self.0, "{name}_sum{{{labels}}} {}", buckets.sum_us as f64 / 1e6);
            let _ = writeln!(self.0, "{name}_count{{{labels}}} {count}");
        }
    }

    fn header(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}.\n# TYPE {name} {kind}");
    }

    fn samples<T, V: Display>(
        &mut self,
        name: &str,
        rows: &[(String, T)],
        value: impl Fn(&T) -> Option<V>,
    ) {
        for (labels, row) in rows {
            let _ = match value(row) {
                Some(value) if labels.is_empty() => writeln!(self.0, "{name} {value}"),
                Some(value) => writeln!(self.0, "{name}{{{labels}}} {value}"),
                None => Ok(()),
            };
        }
    }
}

/// Renders one label. A value that is too long or has control characters is shortened and cleaned,
/// and gets a hash of the original, so that different values stay different.
pub(super) fn label(name: &str, value: &str) -> String {
    let is_unfit = |c: char| c == REPLACEMENT || (c.is_control() && c != '\n');
    let mut value = Cow::Borrowed(value);
    if value.len() > LABEL_BYTES_MAX || value.contains(is_unfit) {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        let start = value[..value.floor_char_boundary(LABEL_BYTES_MAX)].replace(is_unfit, "?");
        value = format!("{start}{REPLACEMENT}{:016x}", hasher.finish()).into();
    }
    if value.contains(['\\', '"', '\n']) {
        value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").into();
    }
    format!("{name}=\"{value}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_value_stays_text_and_different_values_stay_different() {
        assert_eq!(label("group", "a\"} 1\nb\\é"), r#"group="a\"} 1\nb\\é""#);
        let long = "é".repeat(10_000);
        let cleaned = label("g", "a\0");
        let imitation = &cleaned[3..cleaned.len() - 1];
        let values = ["a\0", "a\x1b", "a?", imitation, &long, &format!("{long}x")];
        let labels = std::collections::BTreeSet::from(values.map(|value| label("g", value)));
        assert_eq!(labels.len(), values.len());
        assert!(labels.iter().all(|it| it.len() < 300 && !it.contains(char::is_control)));
    }
}
