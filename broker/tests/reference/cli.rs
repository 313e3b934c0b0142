//! `docs/reference/cli.md`: the help of every command of the binary.

use std::process::Command;

use crate::node::process::binary;

#[test]
fn the_command_line_page_is_current() {
    let page = sections(&[]);
    assert!(page.contains("## millrace topic create\n"), "subcommands are missing");
    let intro =
        "The `millrace` binary is both the broker and a client. This page is its `--help`.\n";
    super::assert_current("cli.md", "Command line", &format!("{intro}{page}"));
}

/// The help of a command, followed by that of its subcommands.
fn sections(words: &[&str]) -> String {
    // The help shows the values of environment variables and wraps at `COLUMNS`.
    let output = Command::new(binary()).args(words).arg("--help").env_clear().output().unwrap();
    assert!(output.status.success(), "{words:?}");
    let help = String::from_utf8(output.stdout).unwrap();
    let lines: Vec<&str> = help.lines().map(str::trim_end).collect();
    let title = [&["millrace"], words].concat().join(" ");
    let mut page = format!("\n## {title}\n\n```text\n{}\n```\n", lines.join("\n"));
    let commands = lines.iter().skip_while(|line| **line != "Commands:").skip(1);
    for line in commands.take_while(|line| !line.is_empty()) {
        // A wrapped description is indented further and yields an empty name.
        let name = line.strip_prefix("  ").and_then(|line| line.split(' ').next()).unwrap();
        if !["", "help"].contains(&name) {
            page += &sections(&[words, &[name]].concat());
        }
    }
    page
}
