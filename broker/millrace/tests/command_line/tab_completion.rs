//! The completion of names, through the scripts that a user installs.

use std::process::Command;

use super::shell::Shell;
use crate::node::process::binary;

/// Prints what bash would insert for the line `$1`, of which it replaces the end `$2`.
const BASH: &str = r#"source <(millrace completions bash)
    COMP_LINE=$1 COMP_POINT=${#1} COMP_WORDS=($1) COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
    _millrace millrace "$2" ""
    printf "%s\n" "${COMPREPLY[@]}""#;

/// `compadd` works only inside the line editor.
const ZSH: &str = r#"compdef() { }; compadd() { shift; print -rl -- "$@" }
    source <(millrace completions zsh)
    words=("$@"); CURRENT=$#; _millrace"#;

const HOSTILE_GROUP: &str = "g $(touch ran) `touch ran`;*";

fn start() -> Shell {
    let shell = Shell::start(&[]);
    shell.output("millrace topic create orders offers trades -p 1");
    for group in ["billing", "app:eu", "--yes", "two\nlines", HOSTILE_GROUP] {
        shell.output(&format!("millrace group seek --to end -t orders -- '{group}'"));
    }
    shell.output(&format!("millrace profile set prod -b {}", shell.node.address));
    shell
}

#[test]
fn bash_completes_names_and_inserts_them_as_text() {
    if testkit::skip_without(&["bash"]) {
        return;
    }
    let shell = start();
    let offer = |line: &str, word: &str| {
        let bash = format!("env -u MILLRACE_BOOTSTRAP bash -c '{BASH}' bash");
        shell.output(&format!("{bash} 'millrace {line}' '{word}'"))
    };
    let flag = format!("-b {}", shell.node.address);
    assert_eq!(offer(&format!("{flag} topic delete trades o"), "o"), "offers\norders\n");
    assert_eq!(offer("--profile prod consume ", ""), "offers\norders\ntrades\n");
    assert_eq!(
        offer("group seek g --profile prod --topic=orders,t", "orders,t"),
        "orders,trades\n"
    );
    assert_eq!(offer("--profile prod group describe app:", ""), "eu\n");
    assert_eq!(offer("topic list --profile p", "p"), "prod\n");
    assert_eq!(offer("--profile missing topic delete o", "o"), "\n");
    assert_eq!(offer("--profile prod topic cre", "cre"), "create\n");
    let groups = offer("--profile prod group delete ", "").replace('\n', " ");
    let as_arguments = shell.output(&format!("printf '%s\\n' {groups}; test ! -e ran"));
    assert_eq!(as_arguments, format!("app:eu\nbilling\n{HOSTILE_GROUP}\n"));
}

#[test]
fn zsh_gets_the_names_unevaluated() {
    if testkit::skip_without(&["zsh"]) {
        return;
    }
    let shell = start();
    let offer = |line: &str| shell.output(&format!("zsh -fc '{ZSH}' zsh {line} && test ! -e ran"));
    assert_eq!(offer("millrace consume o"), "offers\norders\n");
    assert_eq!(offer("millrace consume t --group=g"), format!("--group={HOSTILE_GROUP}\n"));
}

#[test]
fn the_zsh_script_gives_an_address_one_word_and_offers_options_after_topics() {
    let output = Command::new(binary()).args(["completions", "zsh"]).output().unwrap();
    let script = String::from_utf8(output.stdout).unwrap();
    assert!(script.contains(r"]:HOST\:PORT:") && !script.contains("]:HOST:PORT:"));
    assert!(script.contains("'*:topics") && !script.contains("'*::topics"));
}
