//! Injected bugs, to prove that the simulator detects them.
//!
//! A mutant is one wrong line in the node's code: `if runtime::mutant::is("name") { wrong }`. With
//! `--cfg mutants`, which only the simulator is built with, one mutant can be enabled per thread.
//! Without it [`is`] is `false` at compile time, and the mutants are compiled out. `cargo xtask sim
//! --mutants` runs them all; `tools/simulator/src/mutants.rs` lists their names and the checks that
//! must detect them.

#[cfg(mutants)]
thread_local! {
    static CHOSEN: std::cell::Cell<&'static str> = const { std::cell::Cell::new("") };
}

/// Whether this mutant is enabled.
#[cfg(mutants)]
pub fn is(name: &str) -> bool {
    CHOSEN.get() == name
}

/// Always false: mutants are compiled out.
#[cfg(not(mutants))]
#[inline(always)]
pub const fn is(_name: &str) -> bool {
    false
}

/// Enables a mutant on this thread; an empty name enables none.
#[cfg(mutants)]
pub fn choose(name: &'static str) {
    CHOSEN.set(name);
}
