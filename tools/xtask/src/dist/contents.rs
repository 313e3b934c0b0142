//! The files that the packages install.

use super::library::Library;
use crate::step;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

/// A stripped binary that runs on this host.
pub struct Binary {
    pub path: PathBuf,
    pub version: String,
}

impl Binary {
    /// Writes a stripped copy of `built` into `work`.
    pub fn strip(built: &Path, work: &Path) -> Result<Binary> {
        let path = work.join("millrace");
        step::must(step::command("strip").arg("-o").arg(&path).arg(built))?;
        let printed = step::output(step::command(&path).arg("--version"))?;
        let version = printed.strip_prefix("millrace ").and_then(|rest| rest.split(' ').next());
        let version = version.with_context(|| format!("{} is not Millrace", built.display()))?;
        Ok(Binary { path, version: version.to_owned() })
    }
}

/// Where a package puts its files, relative to its root.
pub struct Layout {
    /// The directory that holds `bin`, `lib` and `share`.
    prefix: &'static str,
    /// The path of the binary after the installation.
    installed_binary: &'static str,
    pub configuration: &'static str,
    zsh_completions: &'static str,
}

/// Unpacked into `/usr/local`.
pub const TARBALL: Layout = Layout {
    prefix: ".",
    installed_binary: "/usr/local/bin/millrace",
    configuration: "share/millrace/server.properties",
    zsh_completions: "share/zsh/site-functions/_millrace",
};

pub const DEBIAN: Layout = Layout {
    prefix: "usr",
    installed_binary: "/usr/bin/millrace",
    configuration: "etc/millrace/server.properties",
    zsh_completions: "share/zsh/vendor-completions/_millrace",
};

/// The directory tree of one package.
pub struct Contents {
    pub root: PathBuf,
}

impl Contents {
    pub fn stage(
        binary: &Binary,
        library: Option<&Library>,
        layout: &Layout,
        root: PathBuf,
    ) -> Result<Contents> {
        let contents = Contents { root };
        let under = |path: &str| format!("{}/{path}", layout.prefix);
        contents.copy(&binary.path, &under("bin/millrace"))?;
        contents.copy(Path::new("deploy/server.properties"), layout.configuration)?;
        contents.copy(Path::new("LICENSE"), &under("share/doc/millrace/copyright"))?;
        let unit = fs::read_to_string(step::root().join("deploy/millrace.service"))?;
        let unit = unit.replace(DEBIAN.installed_binary, layout.installed_binary);
        contents.write(&under("lib/systemd/system/millrace.service"), &unit)?;
        for (shell, path) in [
            ("bash", "share/bash-completion/completions/millrace"),
            ("fish", "share/fish/vendor_completions.d/millrace.fish"),
            ("zsh", layout.zsh_completions),
        ] {
            let script = step::output(step::command(&binary.path).args(["completions", shell]))?;
            contents.write(&under(path), &script)?;
        }
        let pages = contents.root.join(under("share/man/man1"));
        step::must(step::command(&binary.path).arg("man").arg(&pages))?;
        step::must(step::command("gzip").arg("-9nr").arg(&pages))?;
        library.map_or(Ok(()), |library| library.stage(&contents, layout.prefix))?;
        Ok(contents)
    }

    /// Copies a file, with its mode; a relative `source` is in the repository.
    pub fn copy(&self, source: &Path, path: &str) -> Result<()> {
        let copied = fs::copy(step::root().join(source), self.with_parents(path)?);
        copied.map(drop).with_context(|| format!("cannot copy {}", source.display()))
    }

    pub fn write(&self, path: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.with_parents(path)?, text)?)
    }

    /// Makes the modes independent of the builder's umask, and of an inherited set-group-id bit.
    pub fn normalize_modes(&self) -> Result<()> {
        step::must(step::command("chmod").args(["-R", "u=rwX,go=rX,a-s"]).arg(&self.root))
    }

    fn with_parents(&self, path: &str) -> Result<PathBuf> {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().unwrap_or(&self.root))?;
        Ok(path)
    }
}
