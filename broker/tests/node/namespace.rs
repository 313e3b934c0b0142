//! Reruns a test in its own mount namespace, where it may mount what it needs; the namespace and
//! its mounts vanish with the process. If the host forbids that, the test prints a notice and
//! proves nothing.

use std::path::Path;
use std::process::Command;

/// Set in the inner run to the directory on which it may mount.
const POINT: &str = "MILLRACE_TEST_MOUNT_POINT";

/// `unshare` options for root.
pub const AS_ROOT: &[&str] = &["--mount"];
/// `unshare` options for other users, if the kernel allows user namespaces.
pub const AS_ANYBODY: &[&str] = &["--mount", "--user", "--map-root-user"];

/// Runs `body` of test `name` with a new directory that the shell `script` has prepared (as `$1`).
/// Uses the first set of `unshare` options in `ways` under which the script succeeds.
pub fn with(name: &str, ways: &[&[&str]], script: &str, body: impl FnOnce(&Path)) {
    if let Some(point) = std::env::var_os(POINT) {
        return body(Path::new(&point));
    }
    let point = tempfile::tempdir().expect("a temporary directory");
    let run = |way: &[&str], command: &[&str]| {
        let script = format!("({script}) && shift && exec \"$@\"");
        let mut unshare = Command::new("unshare");
        unshare.args(way).args(["--", "sh", "-c", &script, "sh"]).arg(point.path()).args(command);
        unshare.env(POINT, point.path()).status().is_ok_and(|status| status.success())
    };
    let Some(way) = ways.iter().find(|way| run(way, &["true"])) else {
        return eprintln!("{name}: PROVED NOTHING, this host does not let it mount a file system");
    };
    let binary = std::env::current_exe().expect("this test has a path");
    let binary = binary.to_str().expect("in UTF-8");
    let path = test_path(binary, name);
    let inner = [binary, "--exact", &path, "--nocapture", "--test-threads=1"];
    assert!(run(way, &inner), "the inner run failed");
}

/// The module path of test `name`. A filter that matches nothing would pass without running
/// anything.
fn test_path(binary: &str, name: &str) -> String {
    let list = Command::new(binary).args(["--list", name]).output().expect("the tests are listed");
    let list = String::from_utf8(list.stdout).expect("in UTF-8");
    let paths = list.lines().filter_map(|line| line.strip_suffix(": test"));
    let matches: Vec<&str> = paths.filter(|path| path.ends_with(&format!("::{name}"))).collect();
    assert_eq!(matches.len(), 1, "tests named {name}: {matches:?}");
    matches[0].to_owned()
}
