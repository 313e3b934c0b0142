//! The package managers that install clients. A missing one is reported with installation advice.

use anyhow::{Context, Result, bail};
use std::process::Command;

/// A program and how to install it.
pub struct Tool {
    pub program: &'static str,
    pub remedy: &'static str,
}

pub const JAVA: Tool =
    Tool { program: "javac", remedy: "install a JDK 25 or later (https://adoptium.net)" };
pub const MAVEN: Tool =
    Tool { program: "mvn", remedy: "install Maven 3.10 or later (https://maven.apache.org)" };
pub const PYTHON: Tool = Tool {
    program: "python3",
    remedy: "install the Python that .python-version names (https://www.python.org/downloads)",
};
pub const NPM: Tool = Tool {
    program: "npm",
    remedy: "install Node.js 26 or later with npm (https://nodejs.org/en/download)",
};
pub const GO: Tool = Tool { program: "go", remedy: "install Go 1.27 or later (https://go.dev/dl)" };
pub const KCAT: Tool = Tool { program: "kcat", remedy: "install kcat (apt-get install kcat)" };
pub const CURL: Tool = Tool { program: "curl", remedy: "install curl (apt-get install curl)" };
pub const CARGO: Tool = Tool { program: "cargo", remedy: "install Rust (https://rustup.rs)" };

impl Tool {
    /// A command for this tool, or an error with the remedy if it is not on the PATH.
    pub fn command(&self) -> Result<Command> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        if !std::env::split_paths(&path).any(|dir| dir.join(self.program).is_file()) {
            bail!("{} is missing: {}", self.program, self.remedy);
        }
        Ok(Command::new(self.program))
    }
}

/// Runs an installation step; its output is shown only if it fails.
pub fn must(command: &mut Command) -> Result<()> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().with_context(|| format!("cannot start {program}"))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = [output.stdout, output.stderr].concat();
    bail!("{program} exited with {}:\n{}", output.status, String::from_utf8_lossy(&printed).trim())
}
