//! Finds the values that a path such as `.legs[*].side` names in JSON.
//!
//! A member of exactly that name comes first. Without one, the path is followed through the forms
//! that pipelines give nested data: flattened names, Avro's unions, and JSON within a string. The
//! console's masks cover all of these.

use crate::json::{Document, Json, QUOTED_DEPTH_MAX};

/// What flattening puts between two names.
const JOINS: [u8; 2] = *b"._";

/// One step of a path.
pub(crate) enum Step {
    Member(String),
    Index(usize),
    EachElement,
}

/// Whether `holds` is true of a value at `path` below `json`.
pub(crate) fn any_at(json: Json<'_>, path: &[Step], holds: &dyn Fn(Json<'_>) -> bool) -> bool {
    search(json, path, holds, 0)
}

fn search(json: Json<'_>, path: &[Step], holds: &dyn Fn(Json<'_>) -> bool, quoted: usize) -> bool {
    let Some((step, rest)) = path.split_first() else { return holds(json) };
    if quoted < QUOTED_DEPTH_MAX
        && let Some(text) = json.string()
    {
        let inner = Document::parse(&text);
        return inner.is_some_and(|inner| search(inner.root(), path, holds, quoted + 1));
    }
    let below = |inner: Json<'_>, rest: &[Step]| {
        let unwrapped = |branch: Json<'_>| search(branch, rest, holds, quoted);
        // The text of `{"string": "a"}` sorts after every date and word.
        if rest.is_empty()
            && let Some(branch) = inner.unnamed_branch()
        {
            return unwrapped(branch);
        }
        search(inner, rest, holds, quoted)
            || !names_member(inner, rest) && inner.union_branch().is_some_and(unwrapped)
    };
    match step {
        Step::Member(_) => member(json, path).is_some_and(|(inner, rest)| below(inner, rest)),
        Step::Index(index) => json.elements().nth(*index).is_some_and(|it| below(it, rest)),
        Step::EachElement => json.elements().any(|it| below(it, rest)),
    }
}

fn names_member(json: Json<'_>, path: &[Step]) -> bool {
    json.sole_member().is_some() && member(json, path).is_some()
}

/// The member that spells the fewest steps of `path`, and the other steps. Of members with one
/// name the last counts, as in most parsers.
fn member<'a, 'p>(json: Json<'a>, path: &'p [Step]) -> Option<(Json<'a>, &'p [Step])> {
    let members = json.members();
    let found = members.filter_map(|(name, value)| Some((value, after(&name.string()?, path)?)));
    found.max_by_key(|(_, rest)| rest.len())
}

/// The steps of `path` after those that `name` spells.
fn after<'p>(mut name: &[u8], mut path: &'p [Step]) -> Option<&'p [Step]> {
    loop {
        let (Step::Member(first), rest) = path.split_first()? else { return None };
        match name.strip_prefix(first.as_bytes())? {
            [] => return Some(rest),
            [join, more @ ..] if JOINS.contains(join) => (name, path) = (more, rest),
            _ => return None,
        }
    }
}
