//! Runs all tests, like `cargo test --workspace`, and repeats a few system tests if they fail.
//!
//! The system tests run dozens of servers at the same time. On a busy machine, a server may be so slow that the
//! others take it for dead, and a test waits in vain. So if only a few system tests ran out of time, they run once more
//! without any other tests, and the last line of the output names them. A wrong result is never tried again.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use std::thread;

use crate::workspace::{Failure, build_programs, cargo, shown};

const ALL: &[&str] = &["test", "--workspace", "--locked", "--no-fail-fast"];
/// The tests with `#[ignore]`. In documentation, `ignore` marks what is no test, so doctests are left out.
const SLOW: &[&str] = &[
    "test",
    "--workspace",
    "--locked",
    "--no-fail-fast",
    "--lib",
    "--bins",
    "--test",
    "*",
    "--",
    "--ignored",
    "--skip",
    BY_HAND,
];
/// These tests need a release build, gigabytes of memory or all open files. `CONTRIBUTING.md` has their commands.
const BY_HAND: &str = "_with_default_limits";
const SYSTEM: &[&str] = &[
    "test",
    "--workspace",
    "--test",
    "system",
    "--locked",
    "--",
    "--include-ignored",
    "--test-threads",
    "1",
    "--exact",
];

/// How cargo names the system tests in its list of failed targets, and the beginning of the lines in that list.
const SYSTEM_TARGET: &str = "--test system`";
const TARGET_PREFIX: &str = "    `-p ";

/// The most system tests that are repeated. If more of them fail, the machine is not the reason.
const SECOND_CHANCES_MAX: usize = 3;

/// The end of a panic's message if a test waited in vain, see `within` in `tests/src/server.rs`.
const OUT_OF_TIME: &str = " did not happen within ";

/// How many of the first lines of a panic, and of its last ones, are repeated at the end of the output.
const KEPT_LINES: usize = 8;

/// Runs what `cargo test --workspace` runs.
pub(crate) fn run() -> Result<String, Failure> {
    // Most system tests wait for timers and disks, and use a processor for about a third of their time.
    run_tests(ALL, 2 * processor_count() + 1)
}

/// Runs the slow tests, which `cargo test --workspace` leaves out.
pub(crate) fn run_slow() -> Result<String, Failure> {
    // Many of them keep a processor busy.
    run_tests(SLOW, processor_count() + 1)
}

fn processor_count() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

/// Returns what the last line of CI has to say: which tests were repeated, and how many were left out.
fn run_tests(arguments: &[&str], thread_count: usize) -> Result<String, Failure> {
    let mut command = cargo_test(arguments)?;
    command.env("RUST_TEST_THREADS", thread_count.to_string());
    println!("    {}", shown(&command));
    let not_run = |error| Failure(format!("cargo cannot be run: {error}"));
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().map_err(not_run)?;
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let told = thread::spawn(move || stderr.map(|pipe| passed_on(pipe, std::io::stderr())).unwrap_or_default());
    let results = stdout.map(|pipe| passed_on(pipe, std::io::stdout())).unwrap_or_default();
    let told = told.join().map_err(|_| Failure("reading what cargo says failed".to_owned()))?;
    let status = child.wait().map_err(not_run)?;
    let left_out = match told.iter().filter(|line| line.contains("LEFT OUT: ")).count() {
        0 => String::new(),
        count => format!(", {count} tests LEFT OUT"),
    };
    if status.success() {
        return Ok(left_out);
    }
    match worth_another_try(&results, &told) {
        Some(names) => {
            println!("    ONE MORE TRY, each alone, for: {}", names.join(", "));
            crate::workspace::run(cargo_test(SYSTEM)?.args(&names))?;
            Ok(format!("{left_out}, tried twice: {}", names.join(", ")))
        }
        None => {
            // Hundreds of lines of other targets follow a failure, and a long log is often cut to its end.
            println!("{}", summary_of_failures(&results));
            Err(Failure(format!("{} failed ({status})", shown(&command))))
        }
    }
}

fn cargo_test(arguments: &[&str]) -> Result<Command, Failure> {
    let mut command = cargo(arguments.iter().copied());
    // With this variable, a test fails if a program that it needs is missing.
    command.env("CI", "true");
    // It also makes cargo give up incremental builds, and compile again all that the steps before have built.
    if std::env::var_os("CI").is_none() && std::env::var_os("CARGO_INCREMENTAL").is_none() {
        command.env("CARGO_INCREMENTAL", "1");
    }
    command.env("LIFTBRIDGE_BIN_DIR", build_programs(&["liftbridged", "liftbridge-admin", "liftbridge"], false)?);
    Ok(command)
}

/// Copies the lines of `from` to `to`, and returns them.
fn passed_on(from: impl Read, mut to: impl Write) -> Vec<String> {
    let mut lines = Vec::new();
    for line in BufReader::new(from).lines().map_while(Result::ok) {
        // If the output is closed, the lines are still collected.
        let _ = writeln!(to, "{line}");
        lines.push(line);
    }
    lines
}

/// The failed tests, if they are few and all of them are system tests.
fn worth_another_try(results: &[String], told: &[String]) -> Option<Vec<String>> {
    let mut failed_targets = told.iter().filter(|line| line.starts_with(TARGET_PREFIX)).peekable();
    failed_targets.peek()?;
    if !failed_targets.all(|line| line.ends_with(SYSTEM_TARGET)) {
        return None;
    }
    let names: Vec<String> = failed_tests(results).map(str::to_owned).collect();
    let are_few = (1..=SECOND_CHANCES_MAX).contains(&names.len());
    (are_few && names.iter().all(|name| ran_out_of_time(results, name))).then_some(names)
}

/// Whether the output of a failed test says that it waited in vain, and nothing else about its failure.
fn ran_out_of_time(results: &[String], name: &str) -> bool {
    let panics = panics_of(results, name);
    // The message begins in the line after the place.
    let is_out_of_time = |panic: &&[String]| panic.get(1).is_some_and(|message| message.contains(OUT_OF_TIME));
    !panics.is_empty() && panics.iter().all(is_out_of_time)
}

fn failed_tests(results: &[String]) -> impl Iterator<Item = &str> {
    let names = results.iter().filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED"));
    names.map(|name| name.trim_end_matches(" - should panic"))
}

/// The output of a failed test from each panic to the next one. Each task of a test can panic by itself.
fn panics_of<'a>(results: &'a [String], name: &str) -> Vec<&'a [String]> {
    let heading = format!("---- {name} stdout ----");
    let after_heading = results.splitn(2, |line| *line == heading).nth(1).unwrap_or_default();
    let mut outputs = after_heading.split(|line| line.starts_with("---- ") || line == "failures:");
    let is_place = |line: &String| line.contains(" panicked at ");
    let parts = outputs.next().unwrap_or_default().chunk_by(|_, next| !is_place(next));
    parts.filter(|lines| lines.first().is_some_and(is_place)).collect()
}

/// Names each failed test above its panics.
fn summary_of_failures(results: &[String]) -> String {
    let mut summary = Vec::new();
    for name in failed_tests(results) {
        summary.push(format!("{name} has failed:"));
        summary.extend(panics_of(results, name).into_iter().map(shortened));
    }
    summary.join("\n")
}

/// A message can include the log of a server, whose reason to stop is at its end.
fn shortened(lines: &[String]) -> String {
    if lines.len() <= 2 * KEPT_LINES {
        return lines.join("\n");
    }
    format!("{}\n...\n{}", lines[..KEPT_LINES].join("\n"), lines[lines.len() - KEPT_LINES..].join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        text.lines().map(str::to_owned).collect()
    }

    /// The output of a test run in which one test failed with this message.
    fn failure(message: &str) -> String {
        format!(
            "test cluster::a ... FAILED\ntest cluster::b ... ok\n---- cluster::a stdout ----\n\n\
             thread 'cluster::a' panicked at tests/src/server.rs:32:19:\n{message}\nnote: run with `RUST_BACKTRACE=1`\n"
        )
    }

    #[test]
    fn the_panic_of_a_failed_test_is_repeated_without_the_output_of_later_targets() {
        let output = failure("a message is missing") + "failures:\n    cluster::a\ntest other::c ... ok\n";
        assert_eq!(
            summary_of_failures(&lines(&output)),
            "cluster::a has failed:\nthread 'cluster::a' panicked at tests/src/server.rs:32:19:\n\
             a message is missing\nnote: run with `RUST_BACKTRACE=1`"
        );

        let long = failure(&format!("the server has ended:\n{}the disk is full", "a line of its log\n".repeat(100)));
        let summary = summary_of_failures(&lines(&long));
        assert!(summary.contains("the server has ended") && summary.contains("the disk is full"), "{summary}");
        assert!(summary.lines().count() < 20, "{summary}");
    }

    #[test]
    fn a_few_system_tests_that_ran_out_of_time_get_another_try_and_nothing_else_does() {
        let system = "error: 1 target failed:\n    `-p liftbridge-tests --test system`";
        let both =
            "error: 2 targets failed:\n    `-p liftbridge-broker --lib`\n    `-p liftbridge-tests --test system`";
        let late = failure("a new leader did not happen within 120s");
        assert_eq!(worth_another_try(&lines(&late), &lines(system)), Some(vec!["cluster::a".to_owned()]));
        assert_eq!(worth_another_try(&lines(&late), &lines(both)), None);
        assert_eq!(worth_another_try(&lines(&late), &lines("error: could not compile")), None);
        let wrong = failure("assertion `left == right` failed: every message is there");
        assert_eq!(worth_another_try(&lines(&wrong), &lines(system)), None);
        let late_and_wrong = format!("{late}thread 'reader' panicked at a.rs:1:1:\na message is missing\n");
        assert_eq!(worth_another_try(&lines(&late_and_wrong), &lines(system)), None);
        let many = "test a ... FAILED\n".repeat(SECOND_CHANCES_MAX + 1);
        assert_eq!(worth_another_try(&lines(&many), &lines(system)), None);
    }
}
