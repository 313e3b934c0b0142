//! Reports a test that cannot run on this host.
//!
//! libtest knows only passes and failures at run time. `cargo xtask test` therefore names a file in
//! which tests record that they were skipped, and corrects libtest's output from it. Under any
//! other runner such a test fails, because it would be counted as a pass.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

/// Names a file with one line per skipped test: its name, a tab and the reason.
const SKIP_FILE_VARIABLE: &str = "MILLRACE_TEST_SKIP_FILE";

/// Records that the calling test cannot run here. The test must return next, as in
/// `return skip("this host has no IPv6")`.
pub fn skip(reason: &str) {
    let Some(file) = std::env::var_os(SKIP_FILE_VARIABLE) else {
        panic!("this test cannot run: {reason}; `cargo xtask test` reports it as skipped");
    };
    record(Path::new(&file), reason);
}

/// Skips the calling test and returns true if one of these programs is not installed.
#[must_use = "a skipped test must return"]
pub fn skip_without(programs: &[&str]) -> bool {
    let missing: Vec<&str> = programs.iter().copied().filter(|it| !is_installed(it)).collect();
    if !missing.is_empty() {
        skip(&format!("not installed: {}", missing.join(", ")));
    }
    !missing.is_empty()
}

/// Daemons are in `/usr/sbin`, which only root has on its `PATH`.
pub(crate) fn path_with_daemons() -> String {
    format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default())
}

fn is_installed(program: &str) -> bool {
    std::env::split_paths(&path_with_daemons()).any(|dir| dir.join(program).is_file())
}

/// The full path of the calling test, after which libtest names its thread.
pub fn test_name() -> String {
    std::thread::current().name().expect("this is a test's own thread").to_owned()
}

fn record(file: &Path, reason: &str) {
    // One write, because tests run in parallel.
    let line = format!("{}\t{}\n", test_name(), reason.replace('\n', " "));
    let file = OpenOptions::new().append(true).open(file);
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the skip file is writable");
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_skip_is_recorded_on_one_line_under_the_name_of_its_test() {
        let file = tempfile::NamedTempFile::new().unwrap();
        super::record(file.path(), "no\nmounts");
        assert_eq!(
            std::fs::read_to_string(file.path()).unwrap(),
            "skip::tests::a_skip_is_recorded_on_one_line_under_the_name_of_its_test\tno mounts\n"
        );
    }
}
