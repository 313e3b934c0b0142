//! Rejects a record whose validation would take exponential time, before the library tries it.
//!
//! Two branches that both refer back to their schema double the work for each level of the record.
//! The library has no limit of its own, so this walk counts how often it would apply a subschema to
//! a value. It omits what applies only conditionally (`then`, `else`, `patternProperties`), so that
//! ordinary schemas pass; the worker's CPU limit covers those.

use serde_json::Value;

use super::graph::{ANY, Graph, Node, NodeId, Typed};
use crate::error::RecordError;
use crate::limits::{VALIDATION_STEPS_MIN, VALIDATION_STEPS_PER_VALUE};

pub(super) fn check_steps(graph: &Graph, record: &Value) -> Result<(), RecordError> {
    let max = VALIDATION_STEPS_MIN + VALIDATION_STEPS_PER_VALUE * count_values(record);
    let (mut pending, mut steps) = (vec![(graph.root, record)], 0);
    while let Some((id, value)) = pending.pop() {
        let before = pending.len();
        match &graph.nodes[id] {
            Node::All(ids) | Node::Choice { options: ids, .. } => {
                pending.extend(ids.iter().map(|id| (*id, value)));
            }
            Node::Not(id) | Node::Conditional([id, ..]) => pending.push((*id, value)),
            Node::Contains { item, .. } => {
                pending.extend(value.as_array().into_iter().flatten().map(|it| (*item, it)));
            }
            Node::Typed(typed) => add_members(typed, value, &mut pending),
            Node::Any
            | Node::Never
            | Node::Values(_)
            | Node::PropertyNames(_)
            | Node::Metaschema(_) => {}
        }
        steps += pending.len() - before;
        if steps > max {
            return Err(RecordError::Limit { what: "the number of validation steps", max });
        }
    }
    Ok(())
}

fn add_members<'a>(typed: &Typed, value: &'a Value, pending: &mut Vec<(NodeId, &'a Value)>) {
    let rest = if typed.pattern_members.is_empty() { typed.rest } else { ANY };
    let node = |key: &str| typed.members.get(key).copied().unwrap_or(rest);
    match (typed.name, value) {
        ("array", Value::Array(items)) => {
            let (leading, others) = items.split_at(typed.members.len().min(items.len()));
            pending.extend(leading.iter().enumerate().map(|(at, it)| (node(&at.to_string()), it)));
            pending.extend(others.iter().map(|it| (rest, it)));
        }
        ("object", Value::Object(members)) => {
            pending.extend(members.iter().map(|(key, it)| (node(key), it)));
            let dependent = members.keys().filter_map(|key| typed.dependent_schemas.get(key));
            pending.extend(dependent.map(|id| (*id, value)));
        }
        _ => {}
    }
}

fn count_values(value: &Value) -> usize {
    let members = value.as_object().into_iter().flat_map(|it| it.values());
    1 + members.chain(value.as_array().into_iter().flatten()).map(count_values).sum::<usize>()
}
