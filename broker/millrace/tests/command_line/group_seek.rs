//! `millrace group seek --to-group` and `--to-file`.

use super::shell::Shell;

/// Topics `a` and `b` with five records each.
fn start() -> Shell {
    let shell = Shell::start(&[]);
    shell.output("millrace topic create a b -p 1");
    shell.output("seq 5 | millrace produce a; seq 5 | millrace produce b");
    shell
}

fn committed(shell: &Shell, group: &str) -> String {
    let described = shell.json(&format!("millrace group describe {group}"));
    let offsets = described["offsets"].as_array().unwrap().iter();
    let offsets =
        offsets.map(|it| format!("{}={}", it["topic"].as_str().unwrap(), it["committed"]));
    offsets.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_group_takes_the_offsets_of_another_that_keeps_running() {
    let shell = start();
    shell.output("millrace group seek old --to 2 -t a; millrace group seek old --to 3 -t b");
    shell.transcript(&[
        "millrace group seek new --to-group old --dry-run => a 0 - 2 b 0 - 3",
        "millrace group seek new --to-group missing !> group missing does not exist",
        "millrace group seek new --to-group old -t a,c !> group old has no offset of c",
        "millrace group describe new !> does not exist",
        "millrace group seek new --to-group old -t b => b 0 - 3",
    ]);
    assert_eq!(committed(&shell, "new"), "b=3");
    let member = shell.spawn("out", "millrace consume b -g old --follow --format '%s '");
    member.wait_for(&["4", "5"]);
    shell.transcript(&[
        "millrace group seek old --to-group new !> still has members",
        "millrace group seek new --to-group old -t a => a 0 - 2",
        "millrace consume a -g new --format %s == 345",
    ]);
}

#[test]
fn a_file_is_applied_completely_or_not_at_all() {
    let shell = start();
    shell.output(r"printf '\357\273\277a 0 1\r\n\r\nb,0,4\r\n' > offsets");
    shell.output("millrace group seek g --to-file offsets");
    shell.transcript(&[
        r"printf 'a 0 2\nb 0' | millrace group seek g --to-file - !> line 2 is not",
        r"printf 'a 0 2\nb 1 0' | millrace group seek g --to-file - !> b has no partition 1",
        r"printf 'a 0 2\nc 0 0' | millrace group seek g --to-file - !> topic c does not exist",
        "millrace group seek g --to-file /dev/null !> has no offsets",
        "millrace group seek g --to-file missing !> --to-file missing: No such file",
    ]);
    assert_eq!(committed(&shell, "g"), "a=1 b=4");
    shell.output("millrace topic trim a --before 3; echo 'b 0 99' > high");
    shell.transcript(&[
        "millrace group seek g --to-file offsets -t a => a-0 has no offset 1; using 3",
        "millrace group seek g --to-file high => b-0 has no offset 99; using 5",
    ]);
    assert_eq!(committed(&shell, "g"), "a=3 b=5");
}
