//! Adds the completion of names to the scripts that `clap_complete` generates.
//!
//! No script evaluates a name: bash gets them quoted, and zsh and fish quote them on insertion.

use super::names::Names;
use clap::Command;
use std::collections::BTreeSet;

/// The start of the function that bash and zsh call.
const ENTRY: &str = "_millrace() {\n";

const BASH: &str = r#"_millrace_names() {
    local names
    names=$("$1" __complete bash "${COMP_LINE:0:COMP_POINT}" "$2" 2>/dev/null) || return
    COMPREPLY=()
    [[ -z $names ]] || mapfile -t COMPREPLY <<<"$names"
    compopt +o bashdefault +o default 2>/dev/null
    return 0
}
"#;

const ZSH: &str = r#"_millrace_names() {
    local names
    names=$("${(Q)words[1]}" __complete zsh "${(j: :)words[1,CURRENT]}" 2>/dev/null) || return
    [[ -z $names ]] || compadd -- "${(@f)names}"
    return 0
}
"#;

const FISH: &str = r#"
function __fish_millrace_find_names
    set -l program (commandline -opc)[1]
    command -q -- $program; or return
    set -l line (commandline -pc | string collect)
    set -g __fish_millrace_names (command $program __complete fish "$line" 2>/dev/null)
end
"#;
const FISH_RULE: &str =
    "complete -c millrace -n __fish_millrace_find_names -f -a '$__fish_millrace_names'";

/// Returns the script unchanged for a shell other than bash, zsh and fish.
pub fn add_name_completion(shell: &str, root: &Command, script: &str) -> String {
    let call_first = |function: &str| {
        let entry = format!("{function}\n{ENTRY}    _millrace_names \"$@\" && return\n");
        script.replacen(ENTRY, &entry, 1)
    };
    match shell {
        "bash" => call_first(BASH),
        // After `*::`, zsh would offer no options once the first of several names is typed.
        "zsh" => escape_value_names(root, call_first(ZSH)).replace("\n'*::", "\n'*:"),
        "fish" => {
            // After an option that takes a value, fish applies only the rules of that option.
            let mut options = BTreeSet::new();
            collect_options(root, &[], &mut options);
            let rules: Vec<_> = options.iter().map(|it| format!("{FISH_RULE} -r {it}")).collect();
            format!("{script}{FISH}{FISH_RULE}\n{}\n", rules.join("\n"))
        }
        _ => script.to_owned(),
    }
}

/// zsh takes a value name such as `HOST:PORT` for two values, and then skips a word of the line.
fn escape_value_names(command: &Command, mut script: String) -> String {
    let names = command.get_arguments().filter_map(|arg| arg.get_value_names()).flatten();
    for name in names.map(|name| name.as_str()).filter(|name| name.contains(':')) {
        script = script.replace(&format!("]:{name}:"), &format!("]:{}:", name.replace(':', "\\:")));
    }
    command.get_subcommands().fold(script, |script, inner| escape_value_names(inner, script))
}

/// The options that take names, as fish spells them.
fn collect_options(command: &Command, path: &[&str], options: &mut BTreeSet<String>) {
    for arg in command.get_arguments().filter(|arg| Names::of(path, arg).is_some()) {
        options.extend(arg.get_long().map(|long| format!("-l {long}")));
        options.extend(arg.get_short().map(|short| format!("-s {short}")));
    }
    for inner in command.get_subcommands() {
        collect_options(inner, &[path, &[inner.get_name()]].concat(), options);
    }
}
