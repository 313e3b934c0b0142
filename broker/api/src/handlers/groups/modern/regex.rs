//! Matches the regular expression of a subscription against topic names.
//!
//! Kafka uses RE2/J, and matches whole names. The engine here also runs in time linear in the
//! pattern and the name, and has nearly the same syntax; the differences that clients meet are
//! handled below.

use coordinator::RegexTopics;
use protocol::ErrorCode;
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Anchored, Input};
use regex_syntax::ast::{self, Ast};
use regex_syntax::hir::translate::TranslatorBuilder;
use regex_syntax::hir::{Hir, Look};
use runtime::task;

use super::calls::Failure;
use crate::request_context::{Operation, RequestContext, Resource};

/// Maximum size of a compiled expression, which bounds the time to compile it and to match a name.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// Keeps the topics that match and that the client may describe.
pub(super) async fn resolve(
    ctx: &RequestContext,
    query: RegexTopics,
) -> Result<RegexTopics, Failure> {
    let regex = compile(&query.regex).map_err(|reason| {
        let message = format!("SubscribedTopicRegex `{}` is invalid: {reason}.", query.regex);
        Failure::new(ErrorCode::InvalidRegularExpression, message)
    })?;
    let (mut cache, mut topics) = (regex.create_cache(), Vec::new());
    for name in query.topics {
        let is_match = regex.is_match(&mut cache, Input::new(&*name).anchored(Anchored::Yes));
        if is_match && ctx.allows(Operation::Describe, Resource::topic(&name)) {
            topics.push(name);
        }
        task::yield_if_needed().await;
    }
    Ok(RegexTopics { topics, ..query })
}

fn compile(pattern: &str) -> Result<PikeVM, String> {
    let pattern = expand_quotes(pattern);
    let ast =
        ast::parse::Parser::new().parse(&pattern).map_err(|error| error.kind().to_string())?;
    ast::visit(&ast, RejectRepeatedRepetition)?;
    // Topic names are ASCII, and so are RE2's `\d` and `\w`. Only `\p` needs the Unicode tables.
    let translate = |unicode| {
        TranslatorBuilder::new().unicode(unicode).utf8(false).build().translate(&pattern, &ast)
    };
    let hir = translate(false).or_else(|_| translate(true)).map_err(|it| it.kind().to_string())?;
    let config = thompson::Config::new()
        .utf8(false)
        .which_captures(WhichCaptures::Implicit)
        .nfa_size_limit(Some(COMPILED_BYTES_MAX));
    let whole_name = Hir::concat(vec![hir, Hir::look(Look::End)]);
    let nfa = thompson::Compiler::new().configure(config).build_from_hir(&whole_name);
    nfa.and_then(PikeVM::new_from_nfa).map_err(|error| error.to_string())
}

/// Escapes the text between `\Q` and `\E`, which Java's `Pattern.quote` produces.
fn expand_quotes(pattern: &str) -> String {
    let (mut expanded, mut rest) = (String::new(), pattern);
    while let Some((before, escaped)) = rest.split_once('\\') {
        expanded += before;
        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            regex_syntax::escape_into(literal, &mut expanded);
            rest = after;
        } else {
            let mut chars = escaped.chars();
            expanded.push('\\');
            expanded.extend(chars.next());
            rest = chars.as_str();
        }
    }
    expanded + rest
}

/// RE2 rejects `a++` and `a**`, because Perl would read them as possessive.
struct RejectRepeatedRepetition;

impl ast::Visitor for RejectRepeatedRepetition {
    type Output = ();
    type Err = String;

    fn finish(self) -> Result<(), String> {
        Ok(())
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), String> {
        match ast {
            Ast::Repetition(outer) if matches!(*outer.ast, Ast::Repetition(_)) => {
                Err("a repetition operator follows another".to_owned())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_match(pattern: &str, name: &str) -> bool {
        let regex = compile(pattern).expect(pattern);
        regex.is_match(&mut regex.create_cache(), Input::new(name).anchored(Anchored::Yes))
    }

    #[test]
    fn an_expression_matches_whole_names() {
        for (pattern, matching, other) in [
            ("orders-.*", "orders-eu", "my-orders-eu"),
            ("a|ab", "ab", "abc"),
            (r"(?i)^T\d{2}$", "t42", "t4"),
            (r"\Qa.b\E-\w+?", "a.b-x", "axb-x"),
            (r"\\Q|\pL+", "abc", "a1"),
        ] {
            assert!(is_match(pattern, matching) && !is_match(pattern, other), "{pattern}");
        }
    }

    #[test]
    fn expressions_that_are_exponential_in_other_engines_are_matched() {
        let name = "a".repeat(249);
        assert!(!is_match("(a+)+b", &name));
        assert!(is_match("(a|b)*a(a|b){100}", &name));
    }

    #[test]
    fn invalid_and_oversized_expressions_are_rejected() {
        for pattern in ["[", "(a", "a(?=b)", r"\1", "a++", "*", "\\", "((a{1000}){1000}){1000}"] {
            assert!(compile(pattern).is_err(), "{pattern}");
        }
    }
}
