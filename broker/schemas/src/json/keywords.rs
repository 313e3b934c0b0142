//! Compares the keywords of two JSON Schemas that each have one type.

use regex_lite::RegexBuilder;

use super::compatibility::{Check, Verdict};
use super::graph::{Node, NodeId, Typed};
use super::rules::{self, BOUNDS, ITEMS, MemberRules, PROPERTIES};
use crate::error::SchemaError;

const REGEX_BYTES_MAX: usize = 16 << 10;

pub(super) fn compare<'a>(check: &mut Check<'a>, read: &'a Typed, written: &'a Typed) -> Verdict {
    match (read.name, written.name) {
        ("number", "integer") => {}
        ("integer", "number") => return Ok(check.fail(rules::TYPE_NARROWED, &[])),
        // Connect writes a decimal as a number or as Base64, and reads both.
        _ if read.name != written.name && read.is_connect_bytes && written.is_connect_bytes => {
            return Ok(true);
        }
        (read, written) if read != written => return Ok(check.fail(rules::TYPE_CHANGED, &[])),
        _ => {}
    }
    let dependents = read.dependent_required.values().map(|names| 1 + names.len()).sum::<usize>();
    let lists = read.required.len() + read.dependent_schemas.len() + dependents;
    check.budget.spend(read.members.len() + written.members.len() + lists)?;
    let rules = if read.name == "array" { &ITEMS } else { &PROPERTIES };
    Ok(compare_values(check, read, written)
        & compare_members(check, rules, read, written)?
        & compare_rest(check, rules, read, written)?
        & compare_required(check, read, written)?)
}

fn compare_values(check: &mut Check<'_>, read: &Typed, written: &Typed) -> bool {
    let mut violations = Vec::new();
    for (index, limit) in &read.bounds {
        let bound = &BOUNDS[*index];
        match written.bounds.get(index) {
            None => violations.push((bound.added, bound.keyword)),
            Some(before) if before != limit && (limit < before) == bound.is_upper => {
                violations.push((bound.tightened, bound.keyword));
            }
            Some(_) => {}
        }
    }
    if read.pattern.is_some() && read.pattern != written.pattern {
        let is_new = written.pattern.is_none();
        violations
            .push((if is_new { rules::PATTERN_ADDED } else { rules::PATTERN_CHANGED }, "pattern"));
    }
    let multiple = read.multiple_of.and_then(|factor| match written.multiple_of {
        None => Some(rules::MULTIPLE_ADDED),
        Some(before) if divides(factor, before) => None,
        Some(before) if divides(before, factor) => Some(rules::MULTIPLE_EXPANDED),
        Some(_) => Some(rules::MULTIPLE_CHANGED),
    });
    violations.extend(multiple.map(|rule| (rule, "multipleOf")));
    if read.has_unique_items && !written.has_unique_items {
        violations.push((rules::UNIQUE_ADDED, "uniqueItems"));
    }
    for (rule, keyword) in &violations {
        check.fail(*rule, &[keyword]);
    }
    violations.is_empty()
}

/// Allows for the rounding of decimal fractions.
fn divides(factor: f64, multiple: f64) -> bool {
    let quotient = multiple / factor;
    (quotient - quotient.round()).abs() <= quotient.abs() * 1e-14
}

fn compare_members<'a>(
    check: &mut Check<'a>,
    rules: &MemberRules,
    read: &'a Typed,
    written: &'a Typed,
) -> Verdict {
    let mut all = true;
    for (name, reader) in &read.members {
        let at = [rules.keyword, name.as_str()];
        if let Some(writer) = written.members.get(name) {
            all &= check.compare_at(&at, *reader, *writer)?;
            continue;
        }
        let writer = unlisted(check, written, name)?;
        let is_open = matches!(check.writer.nodes[writer], Node::Any);
        let rule = if is_open { rules.added_to_open } else { rules.added_not_covered };
        all &= check.accepts(*reader, writer)? || check.fail(rule, &at);
    }
    for (name, writer) in written.members.iter().filter(|(it, _)| !read.members.contains_key(*it)) {
        let reader = unlisted(check, read, name)?;
        let is_closed = matches!(check.reader.nodes[reader], Node::Never);
        let rule = if is_closed { rules.removed_from_closed } else { rules.removed_not_covered };
        all &= check.accepts(reader, *writer)? || check.fail(rule, &[rules.keyword, name]);
    }
    Ok(all)
}

/// The schema of a member that is not listed by name.
fn unlisted(check: &mut Check<'_>, typed: &Typed, name: &str) -> Result<NodeId, SchemaError> {
    for member in &typed.pattern_members {
        check.budget.spend(10 + name.len())?;
        let compile =
            || RegexBuilder::new(&member.pattern).size_limit(REGEX_BYTES_MAX).build().ok();
        if member.regex.get_or_init(compile).as_ref().is_some_and(|regex| regex.is_match(name)) {
            return Ok(member.node);
        }
    }
    Ok(typed.rest)
}

fn compare_rest<'a>(
    check: &mut Check<'a>,
    rules: &MemberRules,
    read: &'a Typed,
    written: &'a Typed,
) -> Verdict {
    let is_list = read.name == "array" && read.members.is_empty();
    let at = [if is_list { rules.keyword } else { rules.rest_keyword }];
    let mut all = match (&check.reader.nodes[read.rest], &check.writer.nodes[written.rest]) {
        (Node::Any, _) | (_, Node::Never) => true,
        (Node::Never, _) => check.fail(rules.rest_removed, &at),
        (_, Node::Any) => check.fail(rules.rest_narrowed, &at),
        _ => check.compare_at(&at, read.rest, written.rest)?,
    };
    for member in &read.pattern_members {
        check.budget.spend(written.pattern_members.len())?;
        let same = written.pattern_members.iter().find(|it| it.pattern == member.pattern);
        let writer = same.map_or(written.rest, |same| same.node);
        all &= check.compare_at(&["patternProperties", &member.pattern], member.node, writer)?;
    }
    Ok(all)
}

fn compare_required<'a>(check: &mut Check<'a>, read: &'a Typed, written: &'a Typed) -> Verdict {
    let mut all = true;
    for name in read.required.difference(&written.required) {
        let is_new = read.members.contains_key(name) && !written.members.contains_key(name);
        let is_closed = !matches!(check.writer.nodes[written.rest], Node::Any);
        let rule = if is_new && is_closed {
            rules::REQUIRED_PROPERTY_ADDED
        } else {
            rules::REQUIRED_ADDED
        };
        all &= read.with_default.contains(name) || check.fail(rule, &["required", name]);
    }
    for (name, needed) in &read.dependent_required {
        let at = ["dependencies", name.as_str()];
        all &= match written.dependent_required.get(name) {
            Some(before) => needed.is_subset(before) || check.fail(rules::DEPENDENCY_EXTENDED, &at),
            None => check.fail(rules::DEPENDENCY_ADDED, &at),
        };
    }
    for (name, reader) in &read.dependent_schemas {
        let at = ["dependencies", name.as_str()];
        all &= match written.dependent_schemas.get(name) {
            Some(writer) => check.compare_at(&at, *reader, *writer)?,
            None => check.fail(rules::DEPENDENT_SCHEMA_ADDED, &at),
        };
    }
    Ok(all)
}
