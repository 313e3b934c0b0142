//! Validates schemas and records with `boon`.

use boon::{Compiler, Draft, SchemaIndex, Schemas, UrlLoader};
use regex_syntax::ast::{ErrorKind, parse::Parser};
use serde_json::Value;

use super::document::{JsonSchema, best_match, id_of};
use super::graph::{Graph, Node, NodeId};
use crate::error::{RecordError, SchemaError};

/// The base of relative references. No loader knows the scheme.
const ROOT_URL: &str = "schema:///root";
/// The subschemas that apply to one value through `$ref` and the combining keywords: how many in a
/// chain, and how many in total.
const CHAIN_MAX: usize = 50;
const EXPANSION_MAX: usize = 100_000;

pub(super) struct Validator(Schemas, SchemaIndex);

pub(crate) fn validate_schema(schema: &JsonSchema) -> Result<(), SchemaError> {
    check_expansion(&schema.graph)?;
    compile(schema, false).map(drop)
}

pub(crate) fn validate_record(schema: &JsonSchema, value: &Value) -> Result<(), RecordError> {
    let compiled = schema.validator.get_or_init(|| {
        check_expansion(&schema.graph)?;
        compile(schema, true).or_else(|_| compile(schema, false))
    });
    let Validator(schemas, root) = compiled.as_ref().map_err(RecordError::mismatch)?;
    schemas.validate(value, *root).map_err(|error| RecordError::mismatch(last_cause(&error)))
}

/// Without `has_patterns`, regular expressions are checked only for balance: compiling them is
/// slow, and the library lacks lookaround, which schemas may use.
fn compile(schema: &JsonSchema, has_patterns: bool) -> Result<Validator, SchemaError> {
    let mut documents = schema.documents.clone();
    for (_, document) in &mut documents {
        let draft = document.get("$schema").and_then(Value::as_str);
        // As in Confluent's registry, an unknown draft counts as draft 7.
        if draft.is_some_and(|url| Draft::from_url(url).is_none()) {
            document["$schema"] = "http://json-schema.org/draft-07/schema#".into();
        }
        if !has_patterns {
            remove_patterns(document)?;
        }
    }
    let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
    compiler.set_default_draft(Draft::V7);
    let (_, root) = documents.remove(0);
    // Replaces the default loader, which reads files.
    compiler.use_loader(Box::new(References(documents)));
    let compiled = match compiler.add_resource(ROOT_URL, root) {
        Ok(()) => compiler.compile(ROOT_URL, &mut schemas),
        Err(error) => Err(error),
    };
    match compiled {
        Ok(index) => Ok(Validator(schemas, index)),
        Err(boon::CompileError::ValidationError { src, .. }) => {
            Err(SchemaError::invalid(last_cause(&src)))
        }
        Err(error) => Err(SchemaError::invalid(format!("{error:#}").replace(ROOT_URL, ""))),
    }
}

fn last_cause(mut error: &boon::ValidationError<'_, '_>) -> String {
    while let Some(cause) = error.causes.first() {
        error = cause;
    }
    format!("at #{}: {}", error.instance_location, error.kind)
}

struct References(Vec<(String, Value)>);

impl UrlLoader for References {
    fn load(&self, url: &str) -> Result<Value, Box<dyn std::error::Error>> {
        let names = self.0.iter().map(|(name, value)| (name.as_str(), value));
        let ids = self.0.iter().filter_map(|(_, value)| Some((id_of(value)?, value)));
        best_match(url, names.chain(ids)).cloned().ok_or_else(|| "it is not a reference".into())
    }
}

fn remove_patterns(value: &mut Value) -> Result<(), SchemaError> {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(remove_patterns),
        Value::Object(object) => object.iter_mut().try_for_each(|(keyword, value)| {
            match (keyword.as_str(), &mut *value) {
                ("const" | "default" | "examples", Value::Array(_)) => return Ok(()),
                ("pattern", Value::String(pattern)) => check_balance(&std::mem::take(pattern))?,
                ("patternProperties", Value::Object(members)) => {
                    for (index, (pattern, member)) in
                        std::mem::take(members).into_iter().enumerate()
                    {
                        check_balance(&pattern)?;
                        members.insert(format!("^{index}$"), member);
                    }
                }
                _ => {}
            }
            remove_patterns(value)
        }),
        _ => Ok(()),
    }
}

fn check_balance(pattern: &str) -> Result<(), SchemaError> {
    use ErrorKind::{ClassUnclosed, GroupUnclosed, GroupUnopened};
    match Parser::new().parse(pattern) {
        Err(error) if matches!(error.kind(), ClassUnclosed | GroupUnclosed | GroupUnopened) => {
            Err(SchemaError::invalid(format!("{} in pattern {pattern}", error.kind())))
        }
        _ => Ok(()),
    }
}

/// Rejects a schema whose validation of a single value would not end, or would take too long.
fn check_expansion(graph: &Graph) -> Result<(), SchemaError> {
    let mut known = vec![None; graph.nodes.len()];
    (0..graph.nodes.len()).try_for_each(|id| expand(graph, id, 0, &mut known).map(drop))
}

/// The length of the longest chain from a node, and the number of nodes in its expansion.
fn expand(
    graph: &Graph,
    id: NodeId,
    depth: usize,
    known: &mut [Option<(usize, usize)>],
) -> Result<(usize, usize), SchemaError> {
    let chain = "a circular or long chain of $ref, allOf, anyOf, oneOf and not";
    SchemaError::check(chain, depth + known[id].map_or(0, |(length, _)| length), CHAIN_MAX)?;
    if let Some(known) = known[id] {
        return Ok(known);
    }
    let children = match &graph.nodes[id] {
        Node::All(ids) | Node::Choice { options: ids, .. } | Node::Opaque(_, ids) => ids.clone(),
        Node::Not(id) => vec![*id],
        Node::Typed(typed) => typed.dependent_schemas.values().copied().collect(),
        _ => Vec::new(),
    };
    let (mut length, mut size) = (0, 1);
    for child in children {
        let (child_length, child_size) = expand(graph, child, depth + 1, known)?;
        (length, size) = (length.max(child_length + 1), size + child_size);
    }
    SchemaError::check("the number of subschemas that apply to one value", size, EXPANSION_MAX)?;
    known[id] = Some((length, size));
    Ok((length, size))
}
