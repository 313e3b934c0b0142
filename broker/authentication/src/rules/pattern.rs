//! The parts that both rule syntaxes share: Java's regular expression replacement, and case flags.

use regex_lite::{Captures, Regex};

use super::java_syntax::translate;

pub(super) fn compile(pattern: &str) -> Result<Regex, String> {
    let regex = translate(pattern).and_then(|it| Regex::new(&it).map_err(|e| e.to_string()));
    regex.map_err(|error| format!("invalid pattern {pattern:?}: {error}"))
}

/// A pattern that must match the whole text, like Java's `Matcher.matches`.
pub(super) fn compile_whole(pattern: &str) -> Result<Regex, String> {
    let whole = format!("^(?:{})$", compile(pattern)?.as_str());
    Regex::new(&whole).map_err(|error| format!("invalid pattern {pattern:?}: {error}"))
}

/// Rewrites each `${name}` in a replacement to the number of that group. A name that `pattern`
/// lacks is an error: as plain text, it would give every client the same principal.
pub(super) fn number_groups(pattern: &Regex, template: &str) -> Result<String, String> {
    let (mut chars, mut text) = (template.chars(), String::new());
    while let Some(c) = chars.next() {
        text.push(c);
        if c == '\\' {
            text.extend(chars.next());
        } else if c == '$'
            && let Some(rest) = chars.as_str().strip_prefix('{')
        {
            let group = rest.split_once('}').and_then(|(name, rest)| {
                Some((pattern.capture_names().position(|it| it == Some(name))?, rest))
            });
            let (number, rest) = group
                .ok_or_else(|| format!("{template:?} names a group that its pattern lacks"))?;
            text.push_str(&number.to_string());
            if rest.starts_with(|next: char| next.is_ascii_digit()) {
                text.push('\\');
            }
            chars = rest.chars();
        }
    }
    Ok(text)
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
