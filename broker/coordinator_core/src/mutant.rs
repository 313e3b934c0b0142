//! The simulator's injected bugs (`runtime::Mutant`), for state machines.
//!
//! Only a build with `--cfg mutants` links `runtime`, so in any other a state machine still cannot
//! reach a clock or a file.

/// Whether the named mutant is enabled.
#[cfg(mutants)]
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::Mutant::$name.is_on()
    };
}

/// Always false: mutants are compiled out.
#[cfg(not(mutants))]
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        cfg!(mutants)
    };
}
