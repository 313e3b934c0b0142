//! The kernel's format for sets of CPUs, such as `0-3,8`.

use std::collections::BTreeSet;

/// More than any kernel supports.
const CPUS_MAX: usize = 1 << 16;

/// A set of CPUs, by the kernel's numbers.
pub type Cpus = BTreeSet<usize>;

/// Returns `None` if `text` is malformed.
pub fn parse_list(text: &str) -> Option<Cpus> {
    let mut cpus = Cpus::new();
    for range in text.trim().split_terminator(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let number = |text: &str| text.parse().ok().filter(|cpu: &usize| *cpu < CPUS_MAX);
        cpus.extend(number(first)?..=number(last)?);
    }
    Some(cpus)
}

/// The inverse of [`parse_list`].
pub fn format_list(numbers: &BTreeSet<usize>) -> String {
    let numbers = Vec::from_iter(numbers.iter().copied());
    let range = |run: &[usize]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    numbers.chunk_by(|one, next| one + 1 == *next).map(range).collect::<Vec<_>>().join(",")
}
