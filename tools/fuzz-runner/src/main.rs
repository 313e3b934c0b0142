//! Runs the target that `FUZZ_TARGET` names, after writing its seeds into `FUZZ_CORPUS`.
#![no_main]

use std::sync::LazyLock;

static RUN: LazyLock<fn(&[u8]) -> bool> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET is set");
    let target = fuzz::TARGETS.iter().find(|target| target.name == name).expect("a known target");
    let corpus = std::env::var("FUZZ_CORPUS").expect("FUZZ_CORPUS is set");
    for (number, seed) in (target.seeds)().iter().enumerate() {
        std::fs::write(format!("{corpus}/seed-{number}"), seed).expect("a writable corpus");
    }
    target.run
});

libfuzzer_sys::fuzz_target!(init: { LazyLock::force(&RUN); }, |input: &[u8]| {
    RUN(input);
});
