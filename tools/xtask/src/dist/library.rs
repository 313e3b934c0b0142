//! The C library: `net/millrace-c` as a shared and a static library that export only `millrace_*`.

use super::contents::Contents;
use crate::step;
use anyhow::{Context, Result};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

pub const PROFILE: &str = "c-library";
const CRATE: &str = "net/millrace-c";
/// Its number changes only if programs that were built earlier stop working.
const SONAME: &str = "libmillrace.so.0";
const JAVA_PACKAGE: &str = "java/src/main/java/millrace";
const ARCHIVE: &str = "libmillrace.a";

#[derive(clap::Args)]
pub struct Args {
    /// The directory that gets include, lib and share; default: target/libmillrace
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// `dev` builds it unoptimized
    #[arg(long, default_value = PROFILE, value_parser = [PROFILE, "dev"])]
    profile: String,
}

pub fn install(args: &Args) -> Result<bool> {
    let root =
        std::path::absolute(args.out.clone().unwrap_or(step::target_dir().join("libmillrace")))?;
    let work = step::target_dir().join("library-staging");
    if work.exists() {
        fs::remove_dir_all(&work)?;
    }
    for dir in [&root, &work] {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    Library::build_with(&work, &args.profile)?.stage(&Contents { root: work.clone() }, "prefix")?;
    // Overwriting a library in place would crash the programs that have it loaded.
    step::must(
        step::command("cp")
            .args(["-RPT", "--remove-destination"])
            .arg(work.join("prefix"))
            .arg(root.join(".")),
    )?;
    println!("{}", root.display());
    Ok(true)
}

/// A directory with both libraries.
pub struct Library {
    dir: PathBuf,
}

impl Library {
    pub fn build(work: &Path) -> Result<Library> {
        Library::build_with(work, PROFILE)
    }

    fn build_with(work: &Path, profile: &str) -> Result<Library> {
        let mut cargo = step::cargo();
        cargo.args(["rustc", "--locked", "--package=millrace-c", "--profile", profile]);
        cargo.args(["--crate-type=cdylib,staticlib", "--"]);
        // A resolver's thread can outlive its client, so `dlclose` must leave the code mapped.
        step::must(cargo.arg(format!("-Clink-arg=-Wl,-soname,{SONAME},-z,nodelete")))?;
        let built = step::target_dir()
            .join(if profile == "dev" { "debug" } else { profile })
            .join("libmillrace_c");
        let library = Library { dir: work.to_owned() };
        let mut strip = step::command("strip");
        step::must(strip.arg("-o").arg(library.shared()).arg(built.with_extension("so")))?;
        library.write_archive(&built.with_extension("a"))?;
        Ok(library)
    }

    pub fn shared(&self) -> PathBuf {
        self.dir.join(SONAME)
    }

    /// rustc's archive also exports zstd, ring and Rust's runtime, which would collide with a
    /// program's own copies. Linked into one object, those symbols can be made local.
    fn write_archive(&self, built: &Path) -> Result<()> {
        let mut nm = step::command("nm");
        let exported = step::output(nm.args(["-Dj", "--defined-only"]).arg(self.shared()))?;
        let object = self.dir.join("millrace.o");
        let mut ld = step::command("ld");
        ld.args(["--relocatable", "--gc-sections", "--force-group-allocation", "--strip-debug"]);
        ld.args(exported.lines().map(|symbol| format!("--undefined={symbol}")));
        step::output(ld.arg("-o").arg(&object).arg(built))?;
        let mut objcopy = step::command("objcopy");
        objcopy.args(["--wildcard", "--keep-global-symbol=millrace_*", "--remove-section=.llvm*"]);
        step::must(objcopy.arg(&object))?;
        step::must(step::command("ar").arg("rcsD").arg(self.dir.join(ARCHIVE)).arg(&object))
    }

    /// Adds the libraries, the header, the files for build tools, Java and the examples below
    /// `prefix`.
    pub fn stage(&self, contents: &Contents, prefix: &str) -> Result<()> {
        for name in [SONAME, ARCHIVE] {
            contents.copy(&self.dir.join(name), &format!("{prefix}/lib/{name}"))?;
        }
        symlink(SONAME, contents.root.join(prefix).join("lib/libmillrace.so"))?;
        for (source, path) in [
            ("include/millrace.h", "include/millrace.h"),
            ("cmake/millrace-config.cmake", "lib/cmake/millrace/millrace-config.cmake"),
            ("java/pom.xml", "share/millrace/java/pom.xml"),
        ] {
            contents.copy(&Path::new(CRATE).join(source), &format!("{prefix}/{path}"))?;
        }
        let (source, share) = (step::root().join(CRATE), format!("{prefix}/share/millrace"));
        for folder in ["examples", JAVA_PACKAGE] {
            for file in fs::read_dir(source.join(folder))? {
                let file = file?;
                contents.copy(
                    &file.path(),
                    &format!("{share}/{folder}/{}", file.file_name().display()),
                )?;
            }
        }
        // `java Gateway.java` compiles the packages beside that file.
        symlink(format!("../{JAVA_PACKAGE}"), contents.root.join(share).join("examples/millrace"))?;
        for (template, path) in [
            ("millrace.pc.in", "pkgconfig/millrace.pc"),
            ("cmake/version.cmake.in", "cmake/millrace/millrace-config-version.cmake"),
        ] {
            let text = fs::read_to_string(source.join(template))?
                .replace("@VERSION@", env!("CARGO_PKG_VERSION"));
            contents.write(&format!("{prefix}/lib/{path}"), &text)?;
        }
        Ok(())
    }
}
