//! The list of checks, and the report of their findings.

use super::tree::Tree;
use super::{
    behaviours, built, command_lines, config_keys, dependencies, documents, files, format, layers,
    links, names, proofs, sizes, types, unused,
};
use crate::tally::Tally;
use anyhow::Result;

#[derive(clap::Args)]
pub struct Args {
    /// Only checks whose name contains this
    #[arg(long)]
    only: Option<String>,
    /// Regenerate the API matrix of docs/reference/protocol.md first
    #[arg(long)]
    write: bool,
}

/// One message per violation; empty if the rule holds.
pub type Findings = Vec<String>;

type Check = (&'static str, fn(&Tree) -> Result<Findings>);

/// The only check that needs an outside tool.
const GENERATED: &str = "generated sources are current";
/// Runs only if `--only` selects it: it needs a build, and a test of `protocol` checks the same.
const MATRIX: &str = "the API matrix is current";

const CHECKS: &[Check] = &[
    ("crates point down", layers::crates_point_down),
    ("crates are named after their folders", layers::folders_show_the_crates),
    ("the table of crates is current", crate::generate::compare_crates),
    ("only runtime names the ring", dependencies::only_runtime_names_the_ring),
    ("no tokio in a shard", dependencies::no_tokio_in_a_shard),
    ("dependencies are named once", dependencies::dependencies_are_named_once),
    ("dependencies are used", unused::dependencies_are_used),
    ("debug builds share their features", dependencies::debug_builds_share_features),
    ("top-level folders are fixed", files::top_level_is_fixed),
    ("no file is called utils", files::names_say_what_is_inside),
    ("files open with what they are", files::files_open_with_what_they_are),
    ("lib.rs and mod.rs only list", files::roots_only_list),
    ("every file is built", built::every_file_is_built),
    ("files stay short", sizes::files_stay_short),
    ("types stay together", types::types_stay_together),
    ("proofs are private and listed", proofs::proofs_are_private_and_listed),
    ("nothing is left for later", names::nothing_is_left_for_later),
    ("unsafe stays in its place", names::unsafe_stays_in_its_place),
    ("one map to Kafka's codes", names::one_map_to_kafka_codes),
    ("documents name files that exist", documents::paths_exist),
    ("documents link to pages and headings that exist", links::links_resolve),
    ("documents are in the index", links::pages_are_indexed),
    ("documents show commands that exist", command_lines::commands_exist),
    ("documents name config keys that exist", config_keys::keys_exist),
    (MATRIX, documents::api_matrix_is_current),
    (GENERATED, |_| crate::generate::compare_sources()),
    ("behaviours are tested", behaviours::behaviours_are_tested),
    ("sources are formatted", format::sources_are_formatted),
];

pub fn run(args: &Args) -> Result<bool> {
    if args.write {
        crate::proto_doc::write()?;
    }
    let tree = Tree::read()?;
    let mut tally = Tally::default();
    for (name, check) in CHECKS {
        if args.only.as_ref().map_or(*name == MATRIX, |only| !name.contains(only.as_str())) {
            continue;
        }
        if *name == GENERATED && !crate::generate::has_schemas()? {
            println!("skipped test {name}: not installed: mvn");
            tally.skipped += 1;
            continue;
        }
        let findings = check(&tree)?;
        match findings.is_empty() {
            true => tally.passed += 1,
            false => tally.failed += 1,
        }
        println!("{} {name}", if findings.is_empty() { "ok    " } else { "FAILED" });
        for finding in &findings {
            println!("         {finding}");
        }
    }
    println!("{tally}");
    Ok(tally.green())
}
