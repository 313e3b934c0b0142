//! The fixed seeds that every change must pass, which `cargo xtask sim --gate` selects.
//!
//! They are tests, so that the gate compiles the simulator once. Each set is cut into parts, which
//! the test queue spreads over the cores.

use crate::seeds;
use std::process::ExitCode;

const SINGLE_NODE_SEEDS: usize = 300;
const CLUSTER_SEEDS: usize = 100;

/// Runs one part of the seeds from 1 to `count`.
fn run_part(part: usize, count: usize, options: &str) -> ExitCode {
    let (from, to) = (count * part / PARTS, count * (part + 1) / PARTS);
    let command_line = format!("simulator --first {} --seeds {} {options}", from + 1, to - from);
    seeds::main(command_line.split_whitespace().map(Into::into))
}

macro_rules! parts {
    ($($name:ident)*) => {
        #[expect(non_camel_case_types, reason = "it numbers the modules of the same names")]
        enum Part { $($name),* }
        const PARTS: usize = [$(Part::$name),*].len();

        $(mod $name {
            use super::*;

            const PART: usize = Part::$name as usize;

            #[test]
            fn single_node_seeds_pass() -> ExitCode {
                run_part(PART, SINGLE_NODE_SEEDS, "")
            }

            #[test]
            fn cluster_seeds_pass() -> ExitCode {
                run_part(PART, CLUSTER_SEEDS, "--cluster")
            }
        })*
    };
}

parts!(part_0 part_1 part_2 part_3 part_4 part_5 part_6 part_7 part_8 part_9);
