//! The image's lower layer: what a base image would supply, taken from the build host's packages.
//!
//! The binary was linked on this host, so its libraries are the ones known to fit. Only
//! files of Debian packages are copied, each with its package's licence and version. Nothing comes
//! from the host's `/etc`, where its users and its private certificate authorities are.

use super::contents::Contents;
use crate::{host, step};
use anyhow::{Context, Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The user and group of the node, as in `deploy/Containerfile`.
pub const USER_ID: u32 = 999;

/// What the health check and the scripts of the Helm chart run.
const PROGRAMS: [&str; 6] = ["cat", "curl", "rm", "sed", "sh", "sleep"];
/// Before version 2.34, glibc loads these at run time to resolve names, so `ldd` omits them.
const RESOLVERS: [&str; 2] = ["libnss_dns.so.2", "libnss_files.so.2"];
const AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";
/// The copyright files refer to the texts in this directory.
const LICENCES: &str = "/usr/share/common-licenses";
/// A package's entry in the database that vulnerability scanners read.
const STATUS: &str = "Package: ${Package}\\nStatus: ${Status}\\nArchitecture: ${Architecture}\\n\
                      Source: ${source:Package} (${source:Version})\\nVersion: ${Version}\\n";

/// The packages that this host needs for an image and does not have.
pub fn missing_packages() -> Vec<&'static str> {
    let needed = [
        ("dpkg", host::on_path("dpkg-query")),
        ("curl", Path::new("/usr/bin/curl").exists()),
        ("ca-certificates", Path::new(AUTHORITIES).exists()),
    ];
    needed.into_iter().filter(|(_, is_present)| !is_present).map(|(name, _)| name).collect()
}

/// Writes everything that `binary` and the scripts need into `root`.
pub fn stage(binary: &Path, root: PathBuf) -> Result<Contents> {
    let contents = Contents { root };
    let mut packages = BTreeSet::from(["base-files".to_owned(), "ca-certificates".to_owned()]);
    for (path, source) in programs_and_libraries(binary)? {
        let source = fs::canonicalize(source)?;
        contents.copy(&source, &path)?;
        packages.insert(package_of(&source)?);
    }
    for name in ["bin", "lib", "lib64"] {
        if contents.root.join("usr").join(name).exists() {
            symlink(format!("usr/{name}"), contents.root.join(name))?;
        }
    }
    for package in &packages {
        let name = package.split(':').next().unwrap_or(package);
        let copyright = format!("usr/share/doc/{name}/copyright");
        contents.copy(&Path::new("/").join(&copyright), &copyright)?;
        let mut query = step::command("dpkg-query");
        let status = step::output(query.args(["--show", "--showformat", STATUS, package]))?;
        contents.write(&format!("var/lib/dpkg/status.d/{name}"), &status)?;
    }
    for path in files_in(LICENCES)?.iter().map(PathBuf::as_path) {
        contents.copy(path, &under_usr(path))?;
    }
    contents.copy(Path::new("/usr/lib/os-release"), "etc/os-release")?;
    contents.write("etc/ssl/certs/ca-certificates.crt", &public_authorities()?)?;
    contents.write("etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")?;
    let user = format!("millrace:x:{USER_ID}:{USER_ID}::/var/lib/millrace:/bin/sh");
    contents.write("etc/passwd", &format!("root:x:0:0::/:/bin/sh\n{user}\n"))?;
    contents.write("etc/group", &format!("root:x:0:\nmillrace:x:{USER_ID}:\n"))?;
    contents.normalize_modes()?;
    fs::create_dir(contents.root.join("tmp"))?;
    step::output(step::command("chmod").arg("01777").arg(contents.root.join("tmp")))?;
    Ok(contents)
}

/// The host's files by their paths in the image.
fn programs_and_libraries(binary: &Path) -> Result<BTreeMap<String, PathBuf>> {
    let mut files = Vec::new();
    for name in PROGRAMS {
        let mut candidates = ["/usr/bin", "/bin"].iter().map(|dir| Path::new(dir).join(name));
        files.push(candidates.find(|it| it.exists()).with_context(|| format!("no {name}"))?);
    }
    let mut libraries = libraries_of(binary)?;
    for program in &files {
        libraries.extend(libraries_of(program)?);
    }
    let libc = libraries.iter().find(|path| path.ends_with("libc.so.6"));
    let libc = libc.context("the programs of this host do not use glibc")?.clone();
    for resolver in RESOLVERS.map(|name| libc.with_file_name(name)) {
        if resolver.exists() {
            libraries.extend(libraries_of(&resolver)?);
            libraries.push(resolver);
        }
    }
    Ok(files.into_iter().chain(libraries).map(|path| (under_usr(&path), path)).collect())
}

/// In the image, `/bin` and `/lib` are links into `/usr`, whether or not they are on the host.
fn under_usr(path: &Path) -> String {
    let relative = path.strip_prefix("/usr").or(path.strip_prefix("/")).unwrap_or(path);
    format!("usr/{}", relative.display())
}

/// The libraries of `file` in the loader's default directories, which are all that the image
/// searches. The host's cache may prefer others, such as those of a compiler in `/opt`.
fn libraries_of(file: &Path) -> Result<Vec<PathBuf>> {
    let cached = list_libraries(&mut step::command("ldd"), file)?;
    let Some(loader) = cached.iter().find(|path| is_loader(path)) else { return Ok(cached) };

    list_libraries(step::command(loader).args(["--inhibit-cache", "--list"]), file)
}

fn is_loader(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("ld-linux"))
}

/// Runs `ldd`, or a command with the same output.
fn list_libraries(ldd: &mut Command, file: &Path) -> Result<Vec<PathBuf>> {
    ldd.arg(file).env_remove("LD_LIBRARY_PATH").env_remove("LD_PRELOAD").env("LC_ALL", "C");
    // It exits with 1 for some static binaries.
    let output = ldd.output().with_context(|| format!("cannot start {ldd:?}"))?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if printed.contains("not a dynamic executable") {
        return Ok(Vec::new());
    }
    ensure!(output.status.success(), "{ldd:?} failed: {printed}");
    parse_libraries(&printed).with_context(|| format!("cannot package {}", file.display()))
}

/// The libraries and the loader in the output of `ldd`.
fn parse_libraries(printed: &str) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for line in printed.lines().map(str::trim) {
        ensure!(!line.contains(" not found"), "{line}");
        paths.extend(line.split(' ').find(|word| word.starts_with('/')).map(PathBuf::from));
    }
    Ok(paths)
}

/// The installed package that has `file`, with its architecture if it may have several.
fn package_of(file: &Path) -> Result<String> {
    // Older packages list their files under `/lib` and `/bin`.
    let unmerged = Path::new("/").join(file.strip_prefix("/usr").unwrap_or(file));
    let mut query = step::command("dpkg-query");
    query.arg("--search").arg(file).arg(unmerged).env("LC_ALL", "C").stderr(Stdio::null());
    let printed = query.output().context("cannot start dpkg-query")?.stdout;
    let package = parse_package(&String::from_utf8_lossy(&printed)).map(str::to_owned);
    package.with_context(|| {
        let file = file.display();
        format!("{file} is in no package, so its licence is unknown; remove it, or use --no-image")
    })
}

fn parse_package(printed: &str) -> Option<&str> {
    let owners = printed.lines().filter_map(|line| Some(line.split_once(": ")?.0));
    owners.filter(|owner| !owner.contains("diversion ")).find_map(|it| it.split(", ").next())
}

fn public_authorities() -> Result<String> {
    let mut bundle = String::new();
    for path in files_in(AUTHORITIES)? {
        bundle.push_str(fs::read_to_string(path)?.trim_end());
        bundle.push('\n');
    }
    Ok(bundle)
}

/// Sorted by name.
fn files_in(dir: &str) -> Result<BTreeSet<PathBuf>> {
    let entries = fs::read_dir(dir).with_context(|| format!("cannot list {dir}"))?;
    entries.map(|entry| Ok(entry?.path())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loader_counts_as_a_library_and_the_vdso_does_not() {
        let printed = "\tlinux-vdso.so.1 (0x7f01)\n\
                       \tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x7f02)\n\
                       \tlibz.so.1 => /usr/lib/x86_64-linux-gnu/libz.so.1 (0x7f03)\n\
                       \t/lib64/ld-linux-x86-64.so.2 (0x7f04)\n";
        let paths = parse_libraries(printed).unwrap();
        assert_eq!(
            paths.iter().map(|path| under_usr(path)).collect::<Vec<_>>(),
            [
                "usr/lib/x86_64-linux-gnu/libc.so.6",
                "usr/lib/x86_64-linux-gnu/libz.so.1",
                "usr/lib64/ld-linux-x86-64.so.2"
            ]
        );
        assert!(parse_libraries("\tstatically linked\n").unwrap().is_empty());
    }

    #[test]
    fn a_missing_library_is_named() {
        let error = parse_libraries("\tlibgcc_s.so.1 => not found\n").unwrap_err();
        assert_eq!(error.to_string(), "libgcc_s.so.1 => not found");
    }

    #[test]
    fn a_library_that_is_too_old_is_named() {
        let line = "a: /lib/libgcc_s.so.1: version `GCC_14.0.0' not found (required by a)";
        assert_eq!(parse_libraries(line).unwrap_err().to_string(), line);
    }

    #[test]
    fn libraries_come_from_the_directories_that_the_image_searches() {
        let libraries = libraries_of(&std::env::current_exe().unwrap()).unwrap();
        assert!(libraries.iter().any(|path| path.ends_with("libgcc_s.so.1")), "{libraries:?}");
        for library in libraries {
            assert!(under_usr(&library).starts_with("usr/lib"), "{}", library.display());
        }
    }

    #[test]
    fn a_diversion_is_not_a_package() {
        let printed = "diversion by libc6 from: /lib/a\nlocal diversion to: /lib/b\n\
                       libc6:amd64, libc6:i386: /lib/a\n";
        assert_eq!(parse_package(printed), Some("libc6:amd64"));
        assert_eq!(parse_package(""), None);
    }
}
