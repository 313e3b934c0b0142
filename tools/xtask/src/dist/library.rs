//! The C library: `net/millrace-c` as a shared and a static library that export only `millrace_*`.

use super::contents::Contents;
use crate::step;
use anyhow::Result;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

pub const PROFILE: &str = "c-library";
const CRATE: &str = "net/millrace-c";
/// Its number changes only if programs that were built earlier stop working.
const SONAME: &str = "libmillrace.so.0";
const ARCHIVE: &str = "libmillrace.a";

/// A directory with both libraries.
pub struct Library {
    dir: PathBuf,
}

impl Library {
    pub fn build(work: &Path) -> Result<Library> {
        let mut cargo = step::cargo();
        cargo.args(["rustc", "--locked", "--package=millrace-c", "--profile", PROFILE]);
        cargo.args(["--crate-type=cdylib,staticlib", "--"]);
        // A resolver's thread can outlive its client, so `dlclose` must leave the code mapped.
        step::must(cargo.arg(format!("-Clink-arg=-Wl,-soname,{SONAME},-z,nodelete")))?;
        let built = step::target_dir().join(PROFILE).join("libmillrace_c");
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

    /// Adds the libraries, the header, the pkg-config file and the examples below `prefix`.
    pub fn stage(&self, contents: &Contents, prefix: &str) -> Result<()> {
        for name in [SONAME, ARCHIVE] {
            contents.copy(&self.dir.join(name), &format!("{prefix}/lib/{name}"))?;
        }
        symlink(SONAME, contents.root.join(prefix).join("lib/libmillrace.so"))?;
        for (source, path) in [
            ("include/millrace.h", "include/millrace.h"),
            ("examples/matcher.cpp", "share/millrace/examples/matcher.cpp"),
            ("examples/Gateway.java", "share/millrace/examples/Gateway.java"),
        ] {
            contents.copy(&Path::new(CRATE).join(source), &format!("{prefix}/{path}"))?;
        }
        let template = std::fs::read_to_string(step::root().join(CRATE).join("millrace.pc.in"))?;
        let text = template.replace("@VERSION@", env!("CARGO_PKG_VERSION"));
        contents.write(&format!("{prefix}/lib/pkgconfig/millrace.pc"), &text)
    }
}
