//! A pattern compiled to a DFA over bytes. Callers parse it, because their dialects differ.

use regex_automata::dfa::{Automaton, StartKind, dense};
use regex_automata::{Anchored, Input};
use regex_syntax::hir::{Hir, Look};

use crate::error::PatternError;
use crate::lazy_dfa::{LazyDfa, compile_nfa};

/// The work of building a DFA, in the steps of [`LazyDfa`].
const STEPS_MAX: usize = 3_000_000;

/// A compiled pattern.
#[derive(Debug)]
pub struct Dfa {
    dfa: dense::DFA<Vec<u32>>,
    anchored: Anchored,
}

impl Dfa {
    /// Matches whole inputs. The result takes at most `bytes_max`, and its compilation a few times
    /// as much.
    pub fn whole(pattern: Hir, bytes_max: usize) -> Result<Dfa, PatternError> {
        let pattern = Hir::concat(vec![pattern, Hir::look(Look::End)]);
        Ok(Dfa { dfa: compile(&pattern, StartKind::Anchored, bytes_max)?, anchored: Anchored::Yes })
    }

    /// Like [`Dfa::whole`], but matches anywhere in an input.
    pub fn anywhere(pattern: &Hir, bytes_max: usize) -> Result<Dfa, PatternError> {
        Ok(Dfa { dfa: compile(pattern, StartKind::Unanchored, bytes_max)?, anchored: Anchored::No })
    }

    /// The memory that it holds.
    pub fn bytes(&self) -> usize {
        self.dfa.memory_usage()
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
) -> Result<dense::DFA<Vec<u32>>, PatternError> {
    let nfa = compile_nfa(pattern, bytes_max)?;
    // The dense builder cannot be interrupted, so a trial run counts its work first. A state is
    // larger in that run's cache.
    let anchored = if start == StartKind::Anchored { Anchored::Yes } else { Anchored::No };
    LazyDfa::new(nfa.clone(), 2 * bytes_max, STEPS_MAX)?.build_all(anchored)?;
    let (config, limit) = (dense::Config::new().start_kind(start), Some(bytes_max));
    let config = config.dfa_size_limit(limit).determinize_size_limit(limit);
    dense::Builder::new().configure(config).build_from_nfa(&nfa).map_err(PatternError::too_complex)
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

    #[test]
    fn a_small_dfa_that_takes_long_to_build_is_rejected() {
        let bytes: Vec<String> = (1..120).map(|byte| format!(r"\x{byte:02x}")).collect();
        let pattern = format!("{}(?s:.?){{600}}", bytes.concat());
        let flags = crate::Flags::default();
        let error = Dfa::whole(crate::parse(&pattern, flags).unwrap(), 2 << 20).unwrap_err();
        assert!(matches!(error, PatternError::TooComplex { .. }), "{error}");
    }

    #[test]
    fn a_long_literal_is_accepted() {
        let text: String = (0..250).map(|number| format!("{number:03}-")).collect();
        let dfa = Dfa::anywhere(&regex_syntax::parse(&text).unwrap(), 2 << 20).unwrap();
        assert!(dfa.is_match(format!("x{text}y")));
    }
}
