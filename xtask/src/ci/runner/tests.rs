use tempfile::TempDir;

use super::*;
use crate::ci::step::Tier;

/// Stands in for xtask. The name of a step says how it ends, unless the file `fail` stands beside the program.
const PROGRAM: &str = r#"#!/bin/sh
    folder=$(dirname "$0")
    if [ "$2" = second ] && [ -e "$folder/fail" ]; then exit 1; fi
    case "$2" in
        bad) echo 'error: a test has failed' >&2; exit 1 ;;
        silent) exit 0 ;;
        editing) echo edited >>"$folder/../src/lib.rs" ;;
    esac
    echo '{"processor_seconds":1.5,"remark":", tried twice"}' >"$XTASK_STEP_RESULT""#;

const fn step(name: &'static str) -> Step {
    Step::quick(name, || Ok(String::new()))
}

/// `first` does not read the manual, and `second` reads everything.
const RESUMABLE: Lane = &[step("build"), step("first").never_reading(&[&["docs/"]]), step("second").never_reading(&[])];
const ALL: [&str; 3] = ["build", "first", "second"];

/// A Git repository with a few files, and with the program in its ignored folder `target`.
struct WorkTree(TempDir);

impl WorkTree {
    fn new() -> Self {
        let tree = Self(TempDir::new().unwrap());
        // A file that this process has open for writing could not be run while another test starts a program.
        tree.shell(
            r#"git init --quiet && mkdir src docs target && echo target >.gitignore &&
            echo code >src/lib.rs && echo page >docs/a.md && ln -s ../docs/linked.md src/linked.md &&
            echo page >docs/linked.md && git add . && printf %s "$PROGRAM" >target/program && chmod +x target/program"#,
        );
        tree
    }

    fn shell(&self, script: &str) {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).env("PROGRAM", PROGRAM).current_dir(self.0.path());
        assert!(shell.status().unwrap().success(), "{script}");
    }

    fn runner(&self, earlier_passes: EarlierPasses) -> Runner {
        let folder = self.0.path().join("target");
        let passes = Passes::new(self.0.path().to_owned(), folder.clone(), earlier_passes).unwrap();
        Runner::with(Selection::new(Tier::Quick, None).unwrap(), passes, folder.join("program"), folder).unwrap()
    }

    /// The names of the steps that ran.
    fn run(&self, lane: Lane, earlier_passes: EarlierPasses) -> Vec<&'static str> {
        let runner = self.runner(earlier_passes);
        runner.side_by_side(&[lane], Priority::Normal);
        Vec::from_iter(runner.ended().rows.iter().map(|row| row.name))
    }

    fn resume(&self) -> Vec<&'static str> {
        self.run(RESUMABLE, EarlierPasses::Count)
    }
}

#[test]
fn a_run_passes_only_if_each_step_says_so_and_stops_after_a_failure() {
    // The quick tier leaves out the step that would fail.
    const GOOD: Lane = &[step("good"), Step::full("bad", &[], || Ok(String::new()))];
    const BAD: Lane = &[step("bad"), step("good")];
    const SILENT: Lane = &[step("silent")];
    let tree = WorkTree::new();

    let good = tree.runner(EarlierPasses::DoNotCount);
    good.side_by_side(&[GOOD], Priority::Lowest);
    assert_eq!(good.ended().remarks, ", tried twice");
    assert!(good.finish().is_ok());

    let bad = tree.runner(EarlierPasses::DoNotCount);
    bad.side_by_side(&[BAD], Priority::Normal);
    bad.side_by_side(&[GOOD], Priority::Normal);
    assert_eq!(bad.ended().rows.len(), 1);
    assert_eq!(bad.finish().unwrap_err().0, "ci stopped at `bad`: a test has failed");

    let silent = tree.runner(EarlierPasses::DoNotCount);
    silent.side_by_side(&[SILENT], Priority::Normal);
    assert!(silent.finish().unwrap_err().0.contains("it has left no result"));
}

#[test]
fn a_resumed_run_repeats_the_failed_step_and_keeps_the_remarks_of_the_others() {
    let tree = WorkTree::new();
    tree.shell("touch target/fail");
    assert_eq!(tree.resume(), ALL);
    assert_eq!(tree.resume(), ["build", "second"]);
    tree.shell("rm target/fail");
    assert_eq!(tree.resume(), ["build", "second"]);

    let runner = tree.runner(EarlierPasses::Count);
    runner.side_by_side(&[RESUMABLE], Priority::Normal);
    assert_eq!(runner.ended().skipped, ["first", "second"]);
    assert_eq!(runner.ended().remarks, ", tried twice".repeat(3));
    assert!(runner.finish().is_ok());
}

#[test]
fn a_resumed_run_never_skips_a_step_whose_inputs_have_changed() {
    let tree = WorkTree::new();
    tree.resume();
    for change in [
        "echo more >>src/lib.rs",
        // Size and time stay the same.
        "cp -p src/lib.rs target/old && tr c k <target/old >src/lib.rs && touch -r target/old src/lib.rs",
        "echo new >src/not-added.rs",
        "mv src/not-added.rs 'src/other name.rs'",
        "chmod +x src/lib.rs",
        "rm src/lib.rs",
        "echo more >>docs/linked.md",
        "echo '[package]' >docs/Cargo.toml",
        "echo damaged | tee target/first.passed >target/second.passed",
    ] {
        tree.shell(change);
        assert_eq!(tree.resume(), ALL, "{change}");
        assert_eq!(tree.resume(), ["build"], "{change}");
    }
}

#[test]
fn a_resumed_run_skips_a_step_that_does_not_read_what_has_changed() {
    let tree = WorkTree::new();
    tree.resume();
    tree.shell("echo more >>docs/a.md");
    assert_eq!(tree.resume(), ["build", "second"]);
    tree.shell("touch src/lib.rs && git add .");
    assert_eq!(tree.resume(), ["build"]);
}

#[test]
fn a_run_without_resume_repeats_all_steps_and_its_failure_cancels_an_earlier_pass() {
    let tree = WorkTree::new();
    tree.resume();
    tree.shell("touch target/fail");
    assert_eq!(tree.run(RESUMABLE, EarlierPasses::DoNotCount), ALL);
    assert_eq!(tree.resume(), ["build", "second"]);
}

#[test]
fn a_pass_counts_for_neither_state_of_a_file_that_was_edited_during_the_run() {
    const EDITING: Lane = &[step("editing").never_reading(&[])];
    let tree = WorkTree::new();
    tree.run(EDITING, EarlierPasses::Count);
    assert_eq!(tree.run(EDITING, EarlierPasses::Count), ["editing"]);
    tree.shell("echo code >src/lib.rs");
    tree.run(EDITING, EarlierPasses::Count);
    tree.shell("echo code >src/lib.rs");
    assert_eq!(tree.run(EDITING, EarlierPasses::Count), ["editing"]);
}
