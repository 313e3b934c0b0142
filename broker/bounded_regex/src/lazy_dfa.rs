//! A DFA that is built on demand, and that counts the work of building it.
//!
//! A transition costs one step for each NFA state in its source and in its target. The size limits
//! of `regex-automata` do not bound that sum, because many transitions can lead to one large state.
//! The library does not report the size of a state, so it is derived from the growth of the cache,
//! where an NFA state takes at least one byte. The library never clears the cache.

use std::collections::BTreeMap;

use regex_automata::Anchored;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, NFA, WhichCaptures};
use regex_automata::util::start;
use regex_syntax::hir::Hir;

use crate::error::PatternError;

/// The fixed cost of a transition.
const TRANSITION_STEPS: usize = 8;
/// What a state takes in the cache besides its transitions and its NFA states.
const STATE_OVERHEAD_BYTES: usize = 44;
/// One byte for each context that selects another start state.
const LOOK_BEHINDS: [Option<u8>; 5] = [None, Some(b'\n'), Some(b'\r'), Some(b'a'), Some(b' ')];

/// Compiles to an NFA over bytes. The work is proportional to its size.
pub(crate) fn compile_nfa(pattern: &Hir, bytes_max: usize) -> Result<NFA, PatternError> {
    let config = thompson::Config::new().utf8(false).which_captures(WhichCaptures::None);
    let mut compiler = thompson::Compiler::new();
    compiler.configure(config.nfa_size_limit(Some(bytes_max)));
    compiler.build_from_hir(pattern).map_err(PatternError::too_complex)
}

#[derive(Debug)]
pub(crate) struct LazyDfa {
    dfa: DFA,
    cache: Cache,
    /// The number of NFA states in each state, at most.
    sizes: BTreeMap<LazyStateID, usize>,
    steps_left: usize,
}

impl LazyDfa {
    pub fn new(nfa: NFA, bytes_max: usize, steps_max: usize) -> Result<LazyDfa, PatternError> {
        let config = DFA::config().cache_capacity(bytes_max).minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa);
        let dfa = dfa.map_err(PatternError::too_complex)?;
        let cache = dfa.create_cache();
        Ok(LazyDfa { dfa, cache, sizes: BTreeMap::new(), steps_left: steps_max })
    }

    /// Allows further work.
    pub fn add_steps(&mut self, steps: usize) {
        self.steps_left += steps;
    }

    /// Drops all states if they fill most of the cache. Building them again counts again.
    pub fn make_room(&mut self) {
        if self.cache.memory_usage() > self.dfa.get_config().get_cache_capacity() / 4 * 3 {
            self.cache = self.dfa.create_cache();
            self.sizes.clear();
        }
    }

    /// Whether a match begins at the start of `input` and ends at its end.
    pub fn is_whole_match(&mut self, input: &[u8]) -> Result<bool, PatternError> {
        let mut state = self.start(Anchored::Yes, None)?;
        for &byte in input {
            if state.is_dead() {
                return Ok(false);
            }
            let known = (!state.is_tagged())
                .then(|| self.dfa.next_state_untagged(&self.cache, state, byte))
                .filter(|next| !next.is_unknown());
            state = known.map_or_else(|| self.build_transition(state, byte), Ok)?;
        }
        // Built once per state, for no more than the state has cost already.
        let end = self.dfa.next_eoi_state(&mut self.cache, state);
        Ok(end.map_err(|_| too_large())?.is_match())
    }

    /// Builds every transition that a search can take.
    pub fn build_all(mut self, anchored: Anchored) -> Result<(), PatternError> {
        let classes = self.dfa.byte_classes().representatives(..);
        let bytes: Vec<u8> = classes.filter_map(|unit| unit.as_u8()).collect();
        for look_behind in LOOK_BEHINDS {
            self.start(anchored, look_behind)?;
        }
        let mut pending: Vec<LazyStateID> = self.sizes.keys().copied().collect();
        while let Some(state) = pending.pop() {
            for &byte in &bytes {
                let known = self.sizes.len();
                let next = self.build_transition(state, byte)?;
                if self.sizes.len() > known {
                    pending.push(next);
                }
            }
        }
        Ok(())
    }

    fn start(
        &mut self,
        anchored: Anchored,
        look_behind: Option<u8>,
    ) -> Result<LazyStateID, PatternError> {
        let config = start::Config::new().anchored(anchored).look_behind(look_behind);
        let bytes_before = self.cache.memory_usage();
        let state = self.dfa.start_state(&mut self.cache, &config).map_err(|_| too_large())?;
        self.size_of(state, bytes_before);
        Ok(state)
    }

    fn build_transition(
        &mut self,
        from: LazyStateID,
        byte: u8,
    ) -> Result<LazyStateID, PatternError> {
        let bytes_before = self.cache.memory_usage();
        let to = self.dfa.next_state(&mut self.cache, from, byte).map_err(|_| too_large())?;
        let from_size = self.sizes.get(&from).copied().unwrap_or_default();
        let steps = TRANSITION_STEPS + from_size + self.size_of(to, bytes_before);
        self.steps_left = self.steps_left.checked_sub(steps).ok_or_else(too_large)?;
        Ok(to)
    }

    /// The size of a state. If it is new, it has just grown the cache from `bytes_before`.
    fn size_of(&mut self, state: LazyStateID, bytes_before: usize) -> usize {
        let row_bytes = size_of::<LazyStateID>() << self.dfa.byte_classes().stride2();
        let fixed_bytes = bytes_before + row_bytes + STATE_OVERHEAD_BYTES;
        *self.sizes.entry(state).or_insert(self.cache.memory_usage().saturating_sub(fixed_bytes))
    }
}

fn too_large() -> PatternError {
    PatternError::too_complex("its automaton is too large")
}
