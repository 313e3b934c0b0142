//! The question before a destructive command. It goes to standard error, so that results stay as
//! they are.

use crate::output::{note, printable};
use anyhow::{Result, bail, ensure};
use std::io::{IsTerminal, stderr, stdin};

/// The key of a profile that makes destructive commands ask first.
pub const CONFIRM_KEY: &str = "millrace.confirm";

/// Announces `action`, as in "delete topic orders on cluster a:9092". If `setting`, the value of
/// [`CONFIRM_KEY`], is true, fails unless the user agrees.
pub fn confirm(action: &str, setting: Option<&str>) -> Result<()> {
    let action = printable(action);
    let must_ask = match setting.map(str::to_ascii_lowercase).as_deref() {
        None | Some("false") => false,
        Some("true") => true,
        Some(other) => bail!("the profile has {CONFIRM_KEY}={other}; write true or false"),
    };
    // Without a terminal, the prompt would look like a hang.
    ensure!(
        !must_ask || stdin().is_terminal() && stderr().is_terminal(),
        "the profile requires confirmation to {action}, and there is no terminal; repeat the \
         command with --yes"
    );
    // Without the prefix `millrace:`, by which scripts find the error of a failed command.
    note(&format!("about to {action}"));
    ensure!(!must_ask || is_accepted("type yes to continue:")?, "nothing was changed");
    Ok(())
}

/// Prints the prompt, and reads one line.
pub fn is_accepted(prompt: &str) -> Result<bool> {
    note(prompt);
    let mut line = String::new();
    stdin().read_line(&mut line)?;
    Ok(line.trim() == "yes")
}

/// Whether changing this topic or broker key can make the cluster delete records.
pub fn can_delete_records(key: &str) -> bool {
    let parts = ["retention.", "cleanup.policy", "remote.storage.enable", "delete.on.disable"];
    parts.iter().any(|part| key.contains(part))
}
