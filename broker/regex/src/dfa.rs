//! A pattern compiled to a DFA over bytes. Callers parse it, because their dialects differ.

use regex_automata::dfa::{Automaton, StartKind, dense};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Anchored, Input};
use regex_syntax::hir::{Hir, Look};

/// A stage of the compilation exceeded its size, or the pattern needs more than a DFA.
#[derive(Debug, thiserror::Error)]
#[error("the pattern is too complex: {reason}")]
pub struct TooComplex {
    reason: String,
}

/// A compiled pattern.
#[derive(Debug)]
pub struct Dfa {
    dfa: dense::DFA<Vec<u32>>,
    anchored: Anchored,
}

impl Dfa {
    /// Matches whole inputs. No stage of the compilation takes more than `bytes_max`.
    pub fn whole(pattern: Hir, bytes_max: usize) -> Result<Dfa, TooComplex> {
        let pattern = Hir::concat(vec![pattern, Hir::look(Look::End)]);
        Ok(Dfa { dfa: compile(&pattern, StartKind::Anchored, bytes_max)?, anchored: Anchored::Yes })
    }

    /// Like [`Dfa::whole`], but matches anywhere in an input.
    pub fn anywhere(pattern: &Hir, bytes_max: usize) -> Result<Dfa, TooComplex> {
        Ok(Dfa { dfa: compile(pattern, StartKind::Unanchored, bytes_max)?, anchored: Anchored::No })
    }

    /// Whether `input` matches.
    pub fn is_match(&self, input: impl AsRef<[u8]>) -> bool {
        let input = Input::new(input.as_ref()).anchored(self.anchored).earliest(true);
        matches!(self.dfa.try_search_fwd(&input), Ok(Some(_)))
    }
}

fn compile(
    pattern: &Hir,
    start: StartKind,
    bytes_max: usize,
) -> Result<dense::DFA<Vec<u32>>, TooComplex> {
    let limit = Some(bytes_max);
    let config = thompson::Config::new().utf8(false).which_captures(WhichCaptures::None);
    let nfa =
        thompson::Compiler::new().configure(config.nfa_size_limit(limit)).build_from_hir(pattern);
    let nfa = nfa.map_err(|error| TooComplex { reason: error.to_string() })?;
    let config = dense::Config::new().start_kind(start);
    let config = config.dfa_size_limit(limit).determinize_size_limit(limit);
    let dfa = dense::Builder::new().configure(config).build_from_nfa(&nfa);
    dfa.map_err(|error| TooComplex { reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_inputs_or_anywhere_and_its_size_is_bounded() {
        let parse = |pattern| regex_syntax::parse(pattern).unwrap();
        let whole = Dfa::whole(parse("a|ab"), 1 << 20).unwrap();
        assert_eq!(
            ["a", "ab", "abc", "ca"].map(|it| whole.is_match(it)),
            [true, true, false, false]
        );
        let anywhere = Dfa::anywhere(&parse("ab"), 1 << 20).unwrap();
        assert_eq!(["cabc", "ba"].map(|it| anywhere.is_match(it)), [true, false]);
        assert!(Dfa::whole(parse("[ab]*a[ab]{30}"), 16 << 10).is_err());
    }
}
