//! Whether one JSON Schema accepts every document that another accepts.
//!
//! The check is structural, so it may reject a change that is harmless. In a recursive schema, a
//! pair of nodes is assumed compatible while it is being compared.

use std::collections::BTreeSet;

use super::document::JsonSchema;
use super::graph::{Graph, Node, NodeId};
use super::{keywords, rules};
use crate::error::SchemaError;
use crate::incompatibility::{Budget, FINDINGS_MAX, Incompatibility, Rule};

/// Bounds the recursion, which follows `$ref`.
const DEPTH_MAX: usize = 500;

pub(crate) fn check(
    reader: &JsonSchema,
    writer: &JsonSchema,
    budget: &mut Budget,
) -> Result<Vec<Incompatibility>, SchemaError> {
    let (reader, writer) = (&reader.graph, &writer.graph);
    let (assumed, trail, path, findings) = Default::default();
    let mut check =
        Check { reader, writer, budget, assumed, trail, path, findings, depth: 0, is_quiet: false };
    check.compare(reader.root, writer.root)?;
    Ok(check.findings)
}

/// Whether the nodes are compatible, unless the check exceeds a limit.
pub(super) type Verdict = Result<bool, SchemaError>;

/// The reader's graph and node, and the writer's node. Under `not`, the graphs swap roles.
type Pair = (*const Graph, NodeId, NodeId);

pub(super) struct Check<'a> {
    pub reader: &'a Graph,
    pub writer: &'a Graph,
    pub budget: &'a mut Budget,
    /// Pairs that are compatible, provided that those still being compared are.
    assumed: BTreeSet<Pair>,
    /// The same pairs in order, so that a failure can withdraw those that relied on it.
    trail: Vec<Pair>,
    path: Vec<&'a str>,
    findings: Vec<Incompatibility>,
    depth: usize,
    /// Set while trying an alternative, whose failure is no finding.
    is_quiet: bool,
}

impl<'a> Check<'a> {
    /// Records a finding below the current path, and returns false.
    pub(super) fn fail(&mut self, rule: Rule, segments: &[&str]) -> bool {
        if !self.is_quiet && self.findings.len() < FINDINGS_MAX {
            let path = [&self.path[..], segments].concat().join("/");
            self.findings.push(Incompatibility::new(rule, format!("#/{path}")));
        }
        false
    }

    pub(super) fn compare_at(&mut self, at: &[&'a str], reader: NodeId, writer: NodeId) -> Verdict {
        self.path.extend(at);
        let verdict = self.compare(reader, writer);
        self.path.truncate(self.path.len() - at.len());
        verdict
    }

    /// Compares without recording findings.
    pub(super) fn accepts(&mut self, reader: NodeId, writer: NodeId) -> Verdict {
        let was_quiet = std::mem::replace(&mut self.is_quiet, true);
        let verdict = self.compare(reader, writer);
        self.is_quiet = was_quiet;
        verdict
    }

    /// Whether the writer's node accepts every value of the reader's.
    fn is_accepted(&mut self, reader: NodeId, writer: NodeId) -> Verdict {
        std::mem::swap(&mut self.reader, &mut self.writer);
        let verdict = self.accepts(writer, reader);
        std::mem::swap(&mut self.reader, &mut self.writer);
        verdict
    }

    fn compare(&mut self, reader: NodeId, writer: NodeId) -> Verdict {
        self.budget.spend(1)?;
        if self.findings.len() >= FINDINGS_MAX {
            return Ok(false);
        }
        let (pair, start) = ((std::ptr::from_ref(self.reader), reader, writer), self.trail.len());
        if !self.assumed.insert(pair) {
            return Ok(true);
        }
        self.trail.push(pair);
        self.depth += 1;
        SchemaError::check("the depth of the compatibility check", self.depth, DEPTH_MAX)?;
        let is_compatible = self.compare_nodes(reader, writer)?;
        self.depth -= 1;
        if !is_compatible {
            for pair in self.trail.drain(start..) {
                self.assumed.remove(&pair);
            }
        }
        Ok(is_compatible)
    }

    fn compare_nodes(&mut self, reader: NodeId, writer: NodeId) -> Verdict {
        let (read, written) = (&self.reader.nodes[reader], &self.writer.nodes[writer]);
        Ok(match (read, written) {
            (Node::Any, _) | (_, Node::Never) => true,
            (Node::All(parts), _) => {
                let mut all = true;
                for part in parts {
                    all &= self.compare(*part, writer)?;
                }
                all
            }
            (_, Node::All(parts)) => self.compare_with_parts(reader, writer, parts)?,
            (
                Node::Choice { is_exclusive: true, options: read },
                Node::Choice { is_exclusive: false, options },
            ) if read.len() > 1 && options.len() > 1 && !self.are_distinct_types(read) => {
                self.any_accepts(read, writer)? || self.fail(rules::COMBINATION_CHANGED, &[])
            }
            (_, Node::Choice { options, .. }) => self.compare_with_options(reader, options)?,
            (Node::Choice { options, .. }, _) => {
                self.any_accepts(options, writer)? || self.fail(rules::OPTIONS_CHANGED, &[])
            }
            (Node::Not(read), Node::Not(written)) => {
                self.is_accepted(*read, *written)? || self.fail(rules::NOT_EXTENDED, &["not"])
            }
            (Node::Values(read), Node::Values(written)) => {
                self.budget.spend(read.len().min(written.len()))?;
                let is_narrowed = read.is_subset(written);
                let rule = if is_narrowed { rules::ENUM_NARROWED } else { rules::ENUM_CHANGED };
                written.is_subset(read) || self.fail(rule, &["enum"])
            }
            (Node::Typed(read), Node::Typed(written)) => keywords::compare(self, read, written)?,
            (Node::Conditional(read), _) => self.compare_conditional(*read, writer)?,
            (Node::Contains { item: read, has_maximum }, Node::Contains { item, .. }) => {
                self.compare_at(&["contains"], *read, *item)?
                    && (!has_maximum
                        || self.is_accepted(*read, *item)?
                        || self.fail(rules::KEYWORD_CHANGED, &["contains"]))
            }
            (Node::PropertyNames(read), Node::PropertyNames(written)) => {
                self.compare_at(&["propertyNames"], *read, *written)?
            }
            (Node::Metaschema(read), Node::Metaschema(written)) if read == written => true,
            (Node::Contains { .. } | Node::PropertyNames(_) | Node::Metaschema(_), _) => {
                self.fail(rules::KEYWORD_CHANGED, &[])
            }
            _ => self.fail(rules::TYPE_CHANGED, &[]),
        })
    }

    /// Each of the reader's branches must accept the writer's branches whose values can reach it.
    fn compare_conditional(&mut self, read: [NodeId; 3], writer: NodeId) -> Verdict {
        let [condition, then, otherwise] = read;
        let Node::Conditional(written) = self.writer.nodes[writer] else {
            let accepts_all = self.accepts(then, writer)? && self.accepts(otherwise, writer)?;
            return Ok(accepts_all || self.fail(rules::KEYWORD_CHANGED, &["if"]));
        };
        let crosses_safely = (self.accepts(condition, written[0])?
            || self.accepts(otherwise, written[1])?)
            && (self.is_accepted(condition, written[0])? || self.accepts(then, written[2])?);
        Ok((crosses_safely || self.fail(rules::KEYWORD_CHANGED, &["if"]))
            & self.compare_at(&["then"], then, written[1])?
            & self.compare_at(&["else"], otherwise, written[2])?)
    }

    /// The writer's values satisfy all its parts, so one part that the reader accepts is enough.
    fn compare_with_parts(&mut self, reader: NodeId, whole: NodeId, parts: &[NodeId]) -> Verdict {
        if let [only] = parts {
            return self.compare(reader, *only);
        }
        for part in parts {
            if self.accepts(reader, *part)? {
                return Ok(true);
            }
        }
        let read = &self.reader.nodes[reader];
        if let Node::Choice { options, .. } = read
            && self.any_accepts(options, whole)?
        {
            return Ok(true);
        }
        let kind = std::mem::discriminant(read);
        match parts.iter().find(|it| std::mem::discriminant(&self.writer.nodes[**it]) == kind) {
            Some(closest) if !self.is_quiet => self.compare(reader, *closest),
            _ => Ok(self.fail(rules::PRODUCT_EXTENDED, &[])),
        }
    }

    fn compare_with_options(&mut self, reader: NodeId, options: &[NodeId]) -> Verdict {
        let read = match &self.reader.nodes[reader] {
            Node::Choice { options, .. } => options.len(),
            _ => 1,
        };
        let rule = if read < options.len() { rules::SUM_NARROWED } else { rules::OPTIONS_CHANGED };
        for option in options {
            if !self.accepts(reader, *option)? {
                return Ok(self.fail(rule, &[]));
            }
        }
        Ok(true)
    }

    fn any_accepts(&mut self, options: &[NodeId], writer: NodeId) -> Verdict {
        for option in options {
            if self.accepts(*option, writer)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether no value can match two of the reader's options.
    fn are_distinct_types(&self, options: &[NodeId]) -> bool {
        let mut seen = BTreeSet::new();
        options.iter().all(|option| match &self.reader.nodes[*option] {
            Node::Typed(it) => seen.insert(if it.name == "integer" { "number" } else { it.name }),
            _ => false,
        })
    }
}
