//! Runs the command on a toy clone, whose checks do what the test tells them to.

use super::*;
use tempfile::TempDir;

const ALL: [&str; 5] = ["tidy", "test:1of2", "test:2of2", "dist", "compat"];
const SCRIPT: &str = r#"
[ "$1" != --list ] || { echo 'release: tidy test:1of2 test:2of2 dist compat'; exit; }
echo "$2" >>../ran
[ -n "$GATE_CACHE_GIB" ] || exit 1
[ ! -e "../$2.sh" ] || source "../$2.sh"
[ "$2" != dist ] || { mkdir -p "$DIST_OUT" && git rev-parse HEAD >"$DIST_OUT/millrace"; }
[ "$2" != compat ] || [ "$(cat "$MILLRACE_BIN")" = "$(git rev-parse HEAD)" ] || exit 1
[ "$2" = compat ] || [ -z "$MILLRACE_BIN" ] || exit 1
printf '\377\n7 passed, 0 failed\n'
"#;
const COMMIT: &str = "git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false \
                      commit --quiet --allow-empty --no-verify --message a";

struct Toy {
    home: TempDir,
}

impl Toy {
    fn new() -> Toy {
        let toy = Toy { home: tempfile::tempdir().unwrap() };
        fs::create_dir_all(toy.path("clone/.ci")).unwrap();
        fs::write(toy.path("clone/.ci/run"), SCRIPT).unwrap();
        toy.shell(&format!("git init --quiet && git add . && {COMMIT}"));
        toy
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn shell(&self, line: &str) {
        step::must(step::command("sh").args(["-c", line]).current_dir(self.path("clone"))).unwrap();
    }

    /// Makes a check begin with this line of shell.
    fn script(&self, check: &str, line: &str) {
        fs::write(self.path(&format!("{check}.sh")), line).unwrap();
    }

    fn release(&self) -> Release {
        Release::new(Checkout { root: self.path("clone") }, self.path("results")).unwrap()
    }

    /// Returns the checks that ran.
    fn run(&self, args: &Args) -> Result<Vec<String>> {
        fs::write(self.path("ran"), "")?;
        self.release().run(args)?;
        Ok(fs::read_to_string(self.path("ran"))?.lines().map(str::to_owned).collect())
    }

    fn resume(&self) -> Vec<String> {
        self.run(&Args::default()).unwrap()
    }

    fn error(&self, args: &Args) -> String {
        format!("{:#}", self.run(args).unwrap_err())
    }

    /// Without the padding of its cells.
    #[track_caller]
    fn assert_table_has(&self, text: &str) {
        let release = self.release();
        let table = table::render(&release.checks, &release.commit, &release.journal().unwrap());
        let words = table.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains(text), "no {text} in\n{table}");
    }
}

fn only(name: &str) -> Args {
    Args { only: vec![name.to_owned()], ..Args::default() }
}

#[test]
fn a_later_run_continues_with_the_checks_that_have_not_passed() {
    let toy = Toy::new();
    assert_eq!(toy.run(&Args { minutes: Some(0), ..Args::default() }).unwrap(), ALL[..1]);
    toy.assert_table_has("1 of 5 checks have passed");

    assert_eq!(toy.resume(), ALL[1..]);
    assert!(toy.resume().is_empty());
    toy.assert_table_has(&format!("| compat | passed | {} | 7 |", &toy.release().commit[..8]));
    toy.assert_table_has("5 of 5 checks have passed");
}

#[test]
fn a_result_on_another_commit_is_shown_and_does_not_count() {
    let toy = Toy::new();
    toy.resume();
    let old = toy.release().commit;
    toy.shell(COMMIT);

    toy.assert_table_has(&format!("| tidy | not run; passed on another commit | {} |", &old[..8]));
    toy.assert_table_has("0 of 5 checks have passed");
    assert_eq!(toy.resume(), ALL);
    toy.assert_table_has("5 of 5 checks have passed");

    toy.shell(&format!("git checkout --quiet {old}"));
    assert!(toy.resume().is_empty());
}

#[test]
fn a_failure_stops_no_other_check_and_stays_visible_after_a_pass() {
    let toy = Toy::new();
    toy.script("tidy", "echo the reason >&2; echo '6 passed, 1 failed'; exit 1");
    assert_eq!(toy.resume(), ALL);
    toy.assert_table_has("| tidy | FAILED |");
    toy.assert_table_has("4 of 5 checks have passed");

    toy.script("tidy", "");
    assert_eq!(toy.resume(), ["tidy"]);
    let log = toy.path("results").join(toy.release().commit).join("tidy.1.log");
    toy.assert_table_has("| tidy | passed in run 2 |");
    toy.assert_table_has(&format!("tidy: failed; see {}", log.display()));
    assert!(fs::read_to_string(log).unwrap().contains("the reason"));
}

#[test]
fn a_check_that_is_skipped_or_killed_or_runs_no_test_has_not_passed() {
    let toy = Toy::new();
    toy.script("tidy", "echo 'skipped stage: no tool'; echo '0 passed, 0 failed'; exit");
    toy.script("test:1of2", "echo '3 passed, 0 failed'; kill -9 $$");
    toy.script("test:2of2", "exit");
    toy.script("compat", "echo 'skipped advisories: no database'");
    toy.resume();

    toy.assert_table_has("| tidy | skipped |");
    toy.assert_table_has("compat: skipped advisories: no database");
    assert_eq!(toy.resume(), ALL[..3]);
}

#[test]
fn changed_and_untracked_files_are_rejected_before_any_check() {
    for (change, file) in [("echo >>.ci/run", ".ci/run"), ("touch new.rs", "new.rs")] {
        let toy = Toy::new();
        toy.shell(change);
        let error = toy.error(&Args::default());
        assert!(error.contains("commit or remove") && error.contains(file), "{error}");
        assert_eq!(fs::read_to_string(toy.path("ran")).unwrap(), "");
    }
}

#[test]
fn a_check_does_not_count_if_the_clone_changes_meanwhile() {
    for change in ["touch new.rs", COMMIT] {
        let toy = Toy::new();
        let commit = toy.release().commit;
        toy.script("test:1of2", change);
        let error = toy.error(&Args::default());
        assert!(error.contains("the run of test:1of2 does not count"), "{error}");

        toy.script("test:1of2", "");
        toy.shell(&format!("git clean --quiet --force && git checkout --quiet {commit}"));
        assert_eq!(toy.resume(), ALL[1..]);
    }
}

#[test]
fn a_stage_selects_its_parts_and_the_build_that_it_tests() {
    let toy = Toy::new();
    assert_eq!(toy.run(&only("test:2of2")).unwrap(), ["test:2of2"]);
    assert_eq!(toy.run(&only("test")).unwrap(), ["test:1of2"]);
    assert_eq!(toy.run(&only("compat")).unwrap(), ["dist", "compat"]);
    assert!(toy.error(&only("tes")).contains("unknown check tes; the checks are: tidy"));
}

#[test]
fn no_check_of_the_binary_runs_without_it() {
    let toy = Toy::new();
    toy.script("dist", "exit 1");
    assert_eq!(toy.resume(), ALL[..4]);

    toy.script("dist", "");
    toy.run(&only("dist")).unwrap();
    fs::remove_file(toy.release().binary()).unwrap();
    assert_eq!(toy.resume(), ["dist", "compat"]);
}

#[test]
fn a_cut_journal_loses_only_its_last_result() {
    let toy = Toy::new();
    toy.resume();
    toy.shell("truncate --size=-10 ../results/results");

    assert_eq!(toy.resume(), ["compat"]);
    assert!(toy.resume().is_empty());
}

#[test]
fn a_second_run_at_the_same_time_is_rejected() {
    let toy = Toy::new();
    fs::create_dir(toy.path("results")).unwrap();
    let lock = File::create(toy.path("results/lock")).unwrap();
    lock.lock().unwrap();
    assert!(toy.error(&Args::default()).contains("another `cargo xtask release` is running"));
}
