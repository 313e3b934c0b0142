//! The Debian package. Its maintainer scripts are in `deploy/debian`.

use super::contents::{Binary, Contents, DEBIAN};
use super::library::Library;
use crate::step;
use anyhow::{Context, Result};
use std::path::Path;

const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

/// Writes the package into `out`; returns the file name.
pub fn build(
    binary: &Binary,
    library: Option<&Library>,
    maintainer: &str,
    work: &Path,
    out: &Path,
) -> Result<String> {
    let contents = Contents::stage(binary, library, &DEBIAN, work.join("debian"))?;
    let architecture = step::output(step::command("dpkg").arg("--print-architecture"))?;
    let (architecture, version) = (architecture.trim(), &binary.version);
    let usage = step::output(step::command("du").arg("-sk").arg(&contents.root))?;
    let size_kib = usage.split_whitespace().next().context("du printed nothing")?;
    let mut readelf = step::command("readelf");
    readelf.arg("--version-info").arg(&binary.path).args(library.map(Library::shared));
    let symbols = step::output(&mut readelf)?;
    let libraries = match newest_glibc(&symbols) {
        Some((major, minor)) => format!("libc6 (>= {major}.{minor}), libgcc-s1, "),
        None => String::new(),
    };
    let control = format!(
        "Package: millrace\nVersion: {version}\nArchitecture: {architecture}\n\
         Maintainer: {maintainer}\nInstalled-Size: {size_kib}\nDepends: {libraries}passwd\n\
         Section: net\nPriority: optional\n\
         Description: event-streaming broker that speaks the Apache Kafka protocol\n \
         The broker and its command-line client, with a systemd unit.\n"
    );
    contents.write("DEBIAN/control", &control)?;
    contents.write("DEBIAN/conffiles", &format!("/{}\n", DEBIAN.configuration))?;
    if library.is_some() {
        contents.write("DEBIAN/triggers", "activate-noawait ldconfig\n")?;
    }
    for script in SCRIPTS {
        contents.copy(&Path::new("deploy/debian").join(script), &format!("DEBIAN/{script}"))?;
    }
    contents.normalize_modes()?;
    let name = format!("millrace_{version}_{architecture}.deb");
    let mut dpkg = step::command("dpkg-deb");
    dpkg.args(["--root-owner-group", "-Zgzip", "-z6", "--build"]);
    step::output(dpkg.arg(&contents.root).arg(out.join(&name)))?;
    Ok(name)
}

/// The newest symbol version of glibc in readelf's output; `None` for a static binary.
fn newest_glibc(version_info: &str) -> Option<(u32, u32)> {
    let version = |text: &str| {
        let mut numbers = text.split(|c: char| !c.is_ascii_digit()).map(str::parse);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    };
    version_info.split("GLIBC_").skip(1).filter_map(version).max()
}

#[cfg(test)]
mod tests {
    use super::newest_glibc;

    #[test]
    fn symbol_versions_are_compared_as_numbers() {
        let printed = "(GLIBC_2.9) GCC_4.2.0 GLIBC_2.34  Flags GLIBC_2.3.4 GLIBC_PRIVATE";
        assert_eq!(newest_glibc(printed), Some((2, 34)));
        assert_eq!(newest_glibc("No version information found in this file."), None);
    }
}
