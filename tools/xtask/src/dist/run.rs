//! Builds the binary, packages it, and writes the checksums.

use super::contents::{Binary, Contents, TARBALL};
use super::{Library, debian, image, image_base};
use crate::{broker, host, releases, step};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};

#[derive(clap::Args)]
pub struct Args {
    /// Package this prebuilt binary instead of a `dist` build; default: MILLRACE_BIN, if it is set
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Package an optimized build of this earlier release or commit, to test an upgrade from it
    #[arg(long, conflicts_with = "binary")]
    commit: Option<String>,
    /// The directory for the packages; default: target/dist
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// The Maintainer field of the Debian package
    #[arg(long, value_name = "NAME <EMAIL>", default_value = "unspecified")]
    maintainer: String,
    /// Build only the tarball, which needs no dpkg-deb
    #[arg(long)]
    no_deb: bool,
    /// Do not build the container image
    #[arg(long)]
    no_image: bool,
    /// Leave out the C library, which is built from the working tree even for a prebuilt binary
    #[arg(long)]
    no_library: bool,
}

pub fn run(args: &Args) -> Result<bool> {
    ensure!(!args.maintainer.contains(char::is_control), "--maintainer must be one line");
    ensure!(
        args.no_deb || host::on_path("dpkg-deb"),
        "dpkg-deb is missing; install dpkg, or build only the tarball with --no-deb"
    );
    let built = match (&args.binary, &args.commit) {
        (Some(binary), _) => std::path::absolute(binary)?,
        (None, Some(commit)) => releases::find_or_build(commit, "release")?,
        (None, None) => broker::given_or_built(broker::DIST)?,
    };
    let out = std::path::absolute(args.out.clone().unwrap_or(step::target_dir().join("dist")))?;
    let work = step::target_dir().join("dist-staging");
    if work.exists() {
        fs::remove_dir_all(&work)?;
    }
    for dir in [&work, &out] {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    let binary = Binary::strip(&built, &work)?;
    let library = (!args.no_library).then(|| Library::build(&work)).transpose()?;
    let mut packages = vec![tarball(&binary, library.as_ref(), &work, &out)?];
    if !args.no_deb {
        packages.push(debian::build(&binary, library.as_ref(), &args.maintainer, &work, &out)?);
    }
    if !args.no_deb && !args.no_image {
        match image_base::missing_packages().join(", ") {
            missing if missing.is_empty() => packages.push(image::build(&binary, &work, &out)?),
            missing => eprintln!("xtask: no container image is built; install {missing} for one"),
        }
    }
    let sums = step::output(step::command("sha256sum").current_dir(&out).args(&packages))?;
    fs::write(out.join("SHA256SUMS"), sums)?;
    fs::remove_dir_all(&work)?;
    packages.iter().for_each(|name| println!("{}", out.join(name).display()));
    Ok(true)
}

/// Returns the file name.
fn tarball(binary: &Binary, library: Option<&Library>, work: &Path, out: &Path) -> Result<String> {
    let top = format!("millrace-{}-linux-{}", binary.version, std::env::consts::ARCH);
    let contents = Contents::stage(binary, library, &TARBALL, work.join(&top))?;
    contents.normalize_modes()?;
    let name = format!("{top}.tar.gz");
    let mut tar = step::command("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-czf"]);
    step::must(tar.arg(out.join(&name)).arg("-C").arg(work).arg(top))?;
    Ok(name)
}
