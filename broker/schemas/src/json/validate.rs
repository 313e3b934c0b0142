//! Validates schemas and records with `boon`.

use boon::{Compiler, Draft, SchemaIndex, Schemas, UrlLoader, ValidationError};
use regex_syntax::ast::{ErrorKind, parse::Parser};
use serde_json::Value;

use super::document::{JsonSchema, best_match, id_of};
use super::graph::{Graph, Node, NodeId};
use super::lenient::{self, DRAFT_7, Resource};
use super::steps::check_steps;
use crate::error::{RecordError, SchemaError};
use crate::number::Exact;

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
    check_steps(&schema.graph, value)?;
    match schemas.validate(value, *root) {
        Err(error) if !is_rounding(&error) => {
            Err(RecordError::mismatch(format!("at #{}", last_cause(&error))))
        }
        _ => Ok(()),
    }
}

/// Whether a record fails only because the library divides doubles: to it, 19.99 is no multiple of
/// 0.01.
fn is_rounding(error: &ValidationError<'_, '_>) -> bool {
    use boon::ErrorKind::{AllOf, AnyOf, Group, MultipleOf, OneOf, Reference, Schema};
    let exact = |number: &serde_json::Number| Exact::parse(&number.to_string());
    let mut causes = error.causes.iter().map(is_rounding);
    match &error.kind {
        MultipleOf { got, want } => {
            exact(got).zip(exact(want)).is_some_and(|(got, want)| got.is_multiple_of(&want))
        }
        Group | Schema { .. } | Reference { .. } | AllOf => causes.len() > 0 && causes.all(|it| it),
        AnyOf => causes.any(|it| it),
        OneOf(None) => causes.filter(|it| *it).count() == 1,
        _ => false,
    }
}

/// Without `has_patterns`, regular expressions are checked only for balance: compiling them is
/// slow, and the library lacks lookaround, which schemas may use.
///
/// The schema as written comes first, because only that keeps `$dynamicRef` dynamic.
fn compile(schema: &JsonSchema, has_patterns: bool) -> Result<Validator, SchemaError> {
    compile_as_written(schema, has_patterns)
        .or_else(|_| compile_resources(lenient::rewrite(schema)?, Vec::new(), has_patterns))
}

fn compile_as_written(schema: &JsonSchema, has_patterns: bool) -> Result<Validator, SchemaError> {
    let mut documents = schema.documents.clone();
    for (_, document) in &mut documents {
        let draft = document.get("$schema").and_then(Value::as_str);
        // As in Confluent's registry, an unknown draft counts as draft 7.
        if draft.is_some_and(|url| Draft::from_url(url).is_none()) {
            document["$schema"] = DRAFT_7.into();
        }
    }
    let (_, schema) = documents.remove(0);
    let root = Resource { url: ROOT_URL.to_owned(), place: "#".to_owned(), schema };
    compile_resources(vec![root], documents, has_patterns)
}

/// Compiles the first resource.
fn compile_resources(
    mut resources: Vec<Resource>,
    mut references: Vec<(String, Value)>,
    has_patterns: bool,
) -> Result<Validator, SchemaError> {
    if !has_patterns {
        let own = resources.iter_mut().map(|it| &mut it.schema);
        own.chain(references.iter_mut().map(|(_, it)| it)).try_for_each(remove_patterns)?;
    }
    let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
    compiler.set_default_draft(Draft::V7);
    // Replaces the default loader, which reads files.
    compiler.use_loader(Box::new(References(references)));
    let failure =
        resources.iter_mut().find_map(|it| compiler.add_resource(&it.url, it.schema.take()).err());
    let compiled = match failure {
        Some(error) => Err(error),
        None => compiler.compile(&resources[0].url, &mut schemas),
    };
    match compiled {
        Ok(index) => Ok(Validator(schemas, index)),
        Err(boon::CompileError::ValidationError { url, src }) => {
            let resource = resources.iter().find(|it| it.url == url.trim_end_matches('#'));
            let place = resource.map_or("#", |it| &it.place);
            Err(SchemaError::invalid(format!("at {place}{}", last_cause(&src))))
        }
        Err(error) => Err(SchemaError::invalid(format!("{error:#}").replace("schema:///", ""))),
    }
}

/// A JSON pointer, and what is wrong there.
fn last_cause(mut error: &ValidationError<'_, '_>) -> String {
    while let Some(cause) = error.causes.iter().find(|it| !is_rounding(it)) {
        error = cause;
    }
    format!("{}: {}", error.instance_location, error.kind)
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
        Node::All(ids) | Node::Choice { options: ids, .. } => ids.clone(),
        Node::Conditional(ids) => ids.to_vec(),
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
