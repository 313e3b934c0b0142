//! The parts that both rule syntaxes share: Java's regular expression replacement, and case flags.

use regex_lite::{Captures, Regex};

pub(super) fn compile(pattern: &str) -> Result<Regex, String> {
    Regex::new(pattern).map_err(|error| format!("invalid pattern {pattern:?}: {error}"))
}

/// A pattern that must match the whole text, like Java's `Matcher.matches`.
pub(super) fn compile_whole(pattern: &str) -> Result<Regex, String> {
    compile(pattern).and_then(|_| compile(&format!("^(?:{pattern})$")))
}

/// Replaces the first `limit` matches, or all if it is 0.
pub(super) fn replace(pattern: &Regex, text: &str, limit: usize, template: &str) -> String {
    let replacer = |found: &Captures<'_>| {
        expand(template, found.len(), |group| found.get(group).map_or("", |it| it.as_str()))
    };
    pattern.replacen(text, limit, replacer).into_owned()
}

/// Expands `$n` and backslash escapes. A reference takes as many digits as name one of the `count`
/// groups; `$` without a group stays as it is.
pub(super) fn expand<'a>(template: &str, count: usize, group: impl Fn(usize) -> &'a str) -> String {
    let (mut chars, mut text) = (template.chars().peekable(), String::new());
    while let Some(c) = chars.next() {
        let mut number = None;
        while c == '$'
            && let Some(digit) = chars.peek().and_then(|digit| digit.to_digit(10))
            && let longer = number.unwrap_or(0) * 10 + digit as usize
            && longer < count
        {
            number = Some(longer);
            chars.next();
        }
        match (c, number) {
            (_, Some(number)) => text.push_str(group(number)),
            ('\\', _) => text.extend(chars.next()),
            _ => text.push(c),
        }
    }
    text
}

/// Applies the flag `L` or `U`.
pub(super) fn change_case(text: String, flag: &str) -> String {
    match flag {
        "L" => text.to_lowercase(),
        "U" => text.to_uppercase(),
        _ => text,
    }
}

/// Matches `syntax` repeatedly, over a list separated by commas.
pub(super) fn parse_list<'a>(text: &'a str, syntax: &str) -> Result<Vec<Captures<'a>>, String> {
    let syntax = compile(&format!(r"^(?:{syntax})\s*(?:,[\s,]*|$)"))?;
    let (mut rest, mut rules) = (text.trim(), Vec::new());
    while !rest.is_empty() {
        let rule = syntax.captures(rest).ok_or_else(|| format!("invalid rule at {rest:?}"))?;
        rest = &rest[rule[0].len()..];
        rules.push(rule);
    }
    Ok(rules)
}
