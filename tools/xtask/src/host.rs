//! Checks and installs the host prerequisites of the build and the tests.
//!
//! The user provides Rust; the rest (a C compiler, make for liburing, git, the open file limit) is
//! checked. As root with a known package manager, a missing program is installed; otherwise the
//! error says what to run. Limits are never changed, only reported.

use crate::step;
use anyhow::{Result, bail};
use std::path::Path;
use std::process::Stdio;

/// A program that must be on the PATH, and the package that provides it.
struct Need {
    programs: &'static [&'static str],
    package: &'static str,
    why: &'static str,
}

const NEEDS: [Need; 3] = [
    Need { programs: &["cc", "gcc", "clang"], package: "gcc", why: "zstd and liburing are C" },
    Need { programs: &["make"], package: "make", why: "liburing is built with it" },
    Need { programs: &["git"], package: "git", why: "it lists the repository's files" },
];

/// The Kerberos test's programs, in Debian's packages. Its daemons are in `/usr/sbin`.
const KERBEROS: Need = Need {
    programs: &["MIT Kerberos or kcat"],
    package: "krb5-kdc krb5-admin-server krb5-user libsasl2-modules-gssapi-mit kcat",
    why: "the GSSAPI test logs in with them",
};

const PROMTOOL: Need =
    Need { programs: &["promtool"], package: "prometheus", why: "it tests the alert rules" };

/// Package managers with their arguments for a non-interactive install.
const MANAGERS: [(&str, &[&str]); 5] = [
    ("apt-get", &["install", "-y", "-q", "--no-install-recommends"]),
    ("dnf", &["install", "-y", "-q"]),
    ("apk", &["add", "--quiet"]),
    ("pacman", &["-S", "--noconfirm", "--needed"]),
    ("zypper", &["--non-interactive", "install"]),
];

const NOFILE_MIN: u64 = 1024;

/// Prepares the host for building and testing, or returns an error that says what is missing.
pub fn prepare() -> Result<()> {
    if !cfg!(target_os = "linux") {
        bail!("Millrace runs on Linux only; use a Linux machine, container or VM");
    }
    for need in &NEEDS {
        if !need.programs.iter().any(|program| on_path(program)) {
            install(need)?;
        }
    }
    check_limits()
}

/// Installs what the broker's GSSAPI test needs.
pub fn prepare_kerberos() -> Result<()> {
    let has_daemons = on_path("kadmin.local") || Path::new("/usr/sbin/kadmin.local").exists();
    if has_daemons && on_path("kinit") && on_path("kcat") { Ok(()) } else { install(&KERBEROS) }
}

/// Installs what the test of the alert rules and dashboards needs.
pub fn prepare_promtool() -> Result<()> {
    if on_path("promtool") { Ok(()) } else { install(&PROMTOOL) }
}

pub fn on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

fn install(need: &Need) -> Result<()> {
    let Need { programs, package, why } = need;
    let manager = MANAGERS.iter().find(|(manager, _)| on_path(manager));
    let Some((manager, args)) = manager else {
        bail!("{} is missing ({why}); install it with your package manager", programs[0]);
    };
    let line = format!("{manager} {} {package}", args.join(" "));
    if !is_root()? {
        bail!("{} is missing ({why}); run: sudo {line}", programs[0]);
    }
    if *manager == "apt-get" {
        step::must(step::command("apt-get").args(["update", "-q"]))?;
    }
    let mut install = step::command(manager);
    install.env("DEBIAN_FRONTEND", "noninteractive");
    step::must(install.args(*args).args(package.split(' ')))
}

pub fn is_root() -> Result<bool> {
    Ok(step::output(step::command("id").arg("-u"))?.trim() == "0")
}

/// A child shell has the same limits as the tests will inherit.
fn check_limits() -> Result<()> {
    let nofile = limit("-n")?;
    if nofile.is_some_and(|files| files < NOFILE_MIN) {
        bail!("the limit of open files is below {NOFILE_MIN}; run: ulimit -n {NOFILE_MIN}");
    }
    Ok(())
}

/// A soft limit of this process, or `None` if it is unlimited.
fn limit(flag: &str) -> Result<Option<u64>> {
    let mut shell = step::command("sh");
    let text = step::output(shell.arg("-c").arg(format!("ulimit {flag}")).stdin(Stdio::null()))?;
    Ok(text.trim().parse().ok())
}
