//! Reruns a test in its own mount namespace, where it may mount what it needs; the namespace and
//! its mounts vanish with the process. If the host forbids that, the test is skipped.

use std::path::Path;
use std::process::Command;

use testkit::{skip, test_name};

/// Set in the inner run to the directory on which it may mount.
const POINT: &str = "MILLRACE_TEST_MOUNT_POINT";

/// `unshare` options for root.
pub const AS_ROOT: &[&str] = &["--mount"];
/// `unshare` options for other users, if the kernel allows user namespaces.
pub const AS_ANYBODY: &[&str] = &["--mount", "--user", "--map-root-user"];

/// Runs the test's `body` with a new directory that the shell `script` has prepared (as `$1`).
/// Uses the first set of `unshare` options in `ways` under which the script succeeds.
pub fn with(ways: &[&[&str]], script: &str, body: impl FnOnce(&Path)) {
    if let Some(point) = std::env::var_os(POINT) {
        return body(Path::new(&point));
    }
    let point = tempfile::tempdir().expect("a temporary directory");
    let run = |way: &[&str], command: &[&str]| {
        let script = format!("({script}) && shift && exec \"$@\"");
        let mut unshare = Command::new("unshare");
        unshare.args(way).args(["--", "sh", "-c", &script, "sh"]).arg(point.path()).args(command);
        unshare.env(POINT, point.path());
        unshare
    };
    let mut error = String::new();
    let way = ways.iter().find(|way| {
        let probe = run(way, &["true"]).output();
        error = match &probe {
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => format!("unshare: {error}"),
        };
        probe.is_ok_and(|output| output.status.success())
    });
    let Some(way) = way else {
        return skip(&format!("it may not mount a file system ({error})"));
    };
    let binary = std::env::current_exe().expect("this test has a path");
    let inner = [binary.to_str().expect("in UTF-8"), "--exact", &test_name(), "--nocapture"];
    let output = run(way, &inner).output().expect("unshare ran before");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // A name that matches no test would succeed too.
    let has_passed = output.status.success() && printed.contains("test result: ok. 1 passed");
    // The inner result line must not be counted as one more.
    assert!(
        has_passed,
        "the inner run failed:\n{}",
        printed.replace("test result", "inner result")
    );
}
