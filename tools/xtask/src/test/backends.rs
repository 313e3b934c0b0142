//! Selects the tests that the stages `epoll` and `glommio` repeat.
//!
//! Only `runtime` has code for each backend, so a feature that reaches files and sockets through
//! the same calls as the others gains nothing from a second run. A test is repeated unless there
//! are two reasons not to: its module is listed here, and its file names nothing of the host.

use std::fs;
use std::path::Path;

/// Modules of the `millrace` crate's integration tests that test logic above the runtime. Do not
/// list one that tests sockets, files, disk faults, crashes, timers, threads or memory themselves.
const INDEPENDENT: &[&str] = &[
    "check_config",
    "client_telemetry",
    "command_line",
    "config_files",
    "console",
    "coordinators",
    "corrupt_removals",
    "formation",
    "group_protocols",
    "hanging_transactions",
    "health",
    "import",
    "kept_strays",
    "last_copies",
    "log_start",
    "lost_nodes",
    "moving",
    "next_steps",
    "node_registration",
    "planned_work",
    "produce_command",
    "producer_bound",
    "protected_topics",
    "quorum",
    "redundancy",
    "reference",
    "registry",
    "reinstall",
    "released_data",
    "removal",
    "restored_strays",
    "share_groups",
    "tiered",
    "tombstones",
    "transaction_coordinator",
    "transaction_outcomes",
    "upgrade",
];

/// Parts of those modules that are repeated all the same. They cover the calls between a shard and
/// the object store's threads, as `gateway` does for the threads of the HTTP ports.
const ACROSS_THREADS: &[&str] = &["tiered::lifecycle::"];

/// A file with one of these words, in any case, looks at the backend or at the host below it.
const HOST_WORDS: &[&str] =
    &["backend", "epoll", "glommio", "io_uring", "libc::", "rustix::", "/proc/"];

/// `folder` is that of the test's package. A test whose file cannot be found is repeated.
pub fn may_depend_on_backend(folder: &Path, test: &str) -> bool {
    let module = test.split("::").next().unwrap_or(test);
    if !folder.ends_with("broker/millrace") || !INDEPENDENT.contains(&module) {
        return true;
    }
    if ACROSS_THREADS.iter().any(|prefix| test.starts_with(prefix)) {
        return true;
    }
    source_of(folder, test).is_none_or(|source| {
        let source = source.to_lowercase();
        HOST_WORDS.iter().any(|word| source.contains(word))
    })
}

fn source_of(folder: &Path, test: &str) -> Option<String> {
    let (module, _) = test.rsplit_once("::")?;
    let path = folder.join("tests").join(module.replace("::", "/"));
    let file = fs::read_to_string(path.with_extension("rs"));
    file.or_else(|_| fs::read_to_string(path.join("mod.rs"))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_left_out_only_if_its_module_is_listed_and_its_file_names_no_backend() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("broker/millrace");
        fs::create_dir_all(folder.join("tests/console")).unwrap();
        for (file, source) in [
            ("quorum.rs", ""),
            ("new.rs", ""),
            ("console/mod.rs", ""),
            ("console/plain.rs", ""),
            ("console/pinned.rs", "if IS_GLOMMIO {"),
        ] {
            fs::write(folder.join("tests").join(file), source).unwrap();
        }

        for test in ["quorum::a", "console::a", "console::plain::a"] {
            assert!(!may_depend_on_backend(&folder, test), "{test}");
        }
        for test in ["new::a", "console::pinned::a", "console::inline::a", "a"] {
            assert!(may_depend_on_backend(&folder, test), "{test}");
        }
        assert!(may_depend_on_backend(&root.path().join("net/runtime"), "quorum::a"));
    }

    #[test]
    fn every_listed_module_exists() {
        let folder = crate::step::root().join("broker/millrace");
        let modules = INDEPENDENT.iter().map(|module| format!("{module}::"));
        for prefix in modules.chain(ACROSS_THREADS.iter().map(ToString::to_string)) {
            assert!(source_of(&folder, &prefix).is_some(), "{prefix}");
        }
    }
}
