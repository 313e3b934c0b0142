//! The compiled regular expression of a subscription.
//!
//! Kafka uses RE2/J, and matches whole names. The engine here also runs in time linear in the
//! pattern and the name.

use regex_automata::nfa::thompson::pikevm::{Cache, PikeVM};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Anchored, Input};
use regex_syntax::ast;
use regex_syntax::hir::translate::TranslatorBuilder;
use regex_syntax::hir::{Hir, Look};

use crate::re2;

/// Maximum size of a compiled expression, which bounds the time to compile it and to match a name.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// Matches whole topic names.
#[derive(Debug)]
pub struct TopicRegex {
    engine: PikeVM,
    cache: Cache,
}

impl TopicRegex {
    /// Compiles a pattern in RE2 syntax. The error is the reason why it is invalid.
    pub fn compile(pattern: &str) -> Result<TopicRegex, String> {
        let pattern = re2::translate(pattern)?;
        let ast =
            ast::parse::Parser::new().parse(&pattern).map_err(|error| error.kind().to_string())?;
        // Topic names are ASCII, and so are RE2's `\d` and `\w`. Only `\p` needs the Unicode tables.
        let translate = |unicode| {
            TranslatorBuilder::new().unicode(unicode).utf8(false).build().translate(&pattern, &ast)
        };
        let hir =
            translate(false).or_else(|_| translate(true)).map_err(|it| it.kind().to_string())?;
        let config = thompson::Config::new()
            .utf8(false)
            .which_captures(WhichCaptures::Implicit)
            .nfa_size_limit(Some(COMPILED_BYTES_MAX));
        let whole_name = Hir::concat(vec![hir, Hir::look(Look::End)]);
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(&whole_name);
        let engine = nfa.and_then(PikeVM::new_from_nfa).map_err(|error| error.to_string())?;
        Ok(TopicRegex { cache: engine.create_cache(), engine })
    }

    pub fn is_match(&mut self, name: &str) -> bool {
        self.engine.is_match(&mut self.cache, Input::new(name).anchored(Anchored::Yes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_match(pattern: &str, name: &str) -> bool {
        TopicRegex::compile(pattern).expect(pattern).is_match(name)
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
            assert!(TopicRegex::compile(pattern).is_err(), "{pattern}");
        }
    }

    #[test]
    fn syntax_that_is_particular_to_re2_is_accepted() {
        let patterns = r"[\w-.]+-a re[\w-.]a re[\w-_]a re-a|x{ re-\141 ^re-[[a] re-[a&&b] re-[a~~b]
            re[+--]a re[]-]a re-[^]1] re-[[:alpha:]] re-[[:^digit:]] re-[[:a] re\x2d\x{61} re\055a
            re-a\<? re-a|x{,2} re-a|x{01} re-a|{ re-a{1,1000}? (?ii)RE-(?)(?i-i:a) (?P<1>re)-(?<n>a)
            re-\p{^Nd} re-[\P{^Ll}-] re-[aé] \Are\b-a\z re-\Qa";
        for pattern in patterns.split_whitespace() {
            assert!(is_match(pattern, "re-a") && !is_match(pattern, "re-1"), "{pattern}");
        }
    }

    #[test]
    fn syntax_that_re2_lacks_is_rejected() {
        let patterns = r"(?x)a (?u)a (?i-)a (? a{1001} a{1,99999999999} a{2,1} a{2}{3} a*?? {2} []
            [b-a] [a-\d] [a- [\b] [[:nothing:]] \u0061 \x+1 \xé \8 \p (?<!a)b (?P<n>a)(?P<n>b)";
        for pattern in patterns.split_whitespace() {
            assert!(TopicRegex::compile(pattern).is_err(), "{pattern}");
        }
    }
}
