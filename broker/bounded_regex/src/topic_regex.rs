//! The compiled regular expression of a subscription.
//!
//! Kafka uses RE2/J, and matches whole names. The automaton is built only as far as the names need
//! it, so a long list of alternatives is cheap although its complete DFA is large.

use regex_syntax::hir::{Hir, Look};

use crate::error::PatternError;
use crate::lazy_dfa::{LazyDfa, compile_nfa};
use crate::parse::{Flags, parse_re2};

const NFA_BYTES_MAX: usize = 1 << 20;
const DFA_BYTES_MAX: usize = 8 << 20;
/// The work for all names together. It grows with them, or a subscription that has worked would
/// become invalid as topics are created.
const STEPS_MIN: usize = 8_000_000;
const STEPS_PER_NAME_BYTE: usize = 256;
const STEPS_MAX: usize = 128_000_000;

/// Matches whole topic names.
#[derive(Debug)]
pub struct TopicRegex {
    dfa: LazyDfa,
    /// The work that has been allowed so far.
    steps: usize,
}

impl TopicRegex {
    /// Compiles a pattern in RE2 syntax.
    pub fn compile(pattern: &str) -> Result<TopicRegex, PatternError> {
        // Topic names are ASCII. Only `\p` and other characters in a class need the Unicode tables.
        let parse = |unicode| parse_re2(pattern, Flags { unicode, case_insensitive: false });
        let hir = parse(false).or_else(|_| parse(true))?;
        let nfa = compile_nfa(&Hir::concat(vec![hir, Hir::look(Look::End)]), NFA_BYTES_MAX)?;
        Ok(TopicRegex { dfa: LazyDfa::new(nfa, DFA_BYTES_MAX, STEPS_MIN)?, steps: STEPS_MIN })
    }

    /// Whether `name` matches. Fails once the names so far have needed too much work.
    pub fn is_match(&mut self, name: &str) -> Result<bool, PatternError> {
        let steps = (STEPS_PER_NAME_BYTE * name.len()).min(STEPS_MAX - self.steps);
        self.steps += steps;
        self.dfa.add_steps(steps);
        self.dfa.make_room();
        self.dfa.is_whole_match(name.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_match(pattern: &str, name: &str) -> bool {
        TopicRegex::compile(pattern).expect(pattern).is_match(name).expect(pattern)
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

    /// Names of about 128 characters, each `a` or `0`, that share few states.
    fn scattered_names() -> impl Iterator<Item = String> {
        let name = |seed: u128| format!("{:b}", seed.wrapping_mul(u128::MAX / 1_000_003));
        (1..2_000).map(move |seed| name(seed).replace('1', "a"))
    }

    #[test]
    fn the_work_for_all_names_together_is_bounded() {
        let branches: Vec<String> = (150..190).map(|count| format!(".*a.{{{count}}}b")).collect();
        let mut regex = TopicRegex::compile(&branches.join("|")).unwrap();
        assert!(scattered_names().any(|name| regex.is_match(&name).is_err()));
    }

    #[test]
    fn a_moderate_expression_does_not_fail_as_the_names_grow_in_number() {
        let mut regex = TopicRegex::compile(".*a.{60}").unwrap();
        for name in scattered_names() {
            assert_eq!(regex.is_match(&name).unwrap(), name.as_bytes()[name.len() - 61] == b'a');
        }
    }

    #[test]
    fn a_long_list_of_names_is_matched_against_many_topics() {
        let name = |number: usize| format!("team-{number}.orders");
        let listed: Vec<String> = (0..1_000).map(|number| name(number * 7)).collect();
        let mut regex = TopicRegex::compile(&listed.join("|")).unwrap();
        let matching = (0..50_000).filter(|number| regex.is_match(&name(*number)).unwrap());
        assert_eq!(matching.count(), 1_000);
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
