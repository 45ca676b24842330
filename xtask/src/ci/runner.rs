//! Runs each step of CI in a process of its own. So its output stays together, and its processor time can be told.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::selection::Selection;
use super::times::{self, Row};
use crate::workspace::{Failure, PROGRAMS_BUILT, root, target_directory};

/// The variable with the file into which the process of a step writes its [`Passed`].
const RESULT_FILE: &str = "XTASK_STEP_RESULT";

/// A check.
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) tier: Tier,
    /// What it needs besides compilers and interpreters, by the names that `.ci/install` knows.
    pub(super) programs: &'static [&'static str],
    /// Returns what the last line of CI says of the step; empty = nothing.
    check: Check,
}

type Check = fn() -> Result<String, Failure>;

/// The first tier that has a step.
#[derive(Clone, Copy)]
pub(super) enum Tier {
    Quick,
    /// The quick tier has it too if a path with one of these prefixes has changed.
    Full {
        path_prefixes: &'static [&'static [&'static str]],
    },
}

/// Steps that run one after the other.
pub(super) type Lane = &'static [Step];

#[derive(Clone, Copy)]
pub(super) enum Priority {
    Normal,
    Lowest,
}

#[derive(Serialize, Deserialize)]
struct Passed {
    processor_seconds: Option<f64>,
    remark: String,
}

impl Step {
    pub(super) const fn quick(name: &'static str, check: Check) -> Self {
        Self { name, tier: Tier::Quick, programs: &[], check }
    }

    pub(super) const fn full(
        name: &'static str,
        path_prefixes: &'static [&'static [&'static str]],
        check: Check,
    ) -> Self {
        Self { name, tier: Tier::Full { path_prefixes }, programs: &[], check }
    }

    pub(super) const fn needing(self, programs: &'static [&'static str]) -> Self {
        Self { programs, ..self }
    }

    /// The beginnings of the paths whose change pulls it into the quick tier.
    pub(super) fn path_prefixes(&self) -> impl Iterator<Item = &'static str> {
        let groups = match self.tier {
            Tier::Quick => &[],
            Tier::Full { path_prefixes } => path_prefixes,
        };
        groups.iter().copied().flatten().copied()
    }

    /// Runs the step in this process.
    pub(super) fn run_here(&self) -> Result<(), Failure> {
        let passed = Passed { remark: (self.check)()?, processor_seconds: times::processor_seconds() };
        let Some(file) = std::env::var_os(RESULT_FILE) else { return Ok(()) };
        let written = serde_json::to_vec(&passed).map_err(Into::into).and_then(|json| fs::write(file, json));
        written.map_err(|error| Failure(format!("cannot write the result: {error}")))
    }
}

/// What the steps that have ended leave for the end of the run.
#[derive(Default)]
struct Ended {
    rows: Vec<Row>,
    remarks: String,
    failures: Vec<Failed>,
}

struct Failed {
    name: &'static str,
    output: String,
    reason: Failure,
}

/// One run of CI. After a step has failed, no other one begins.
pub(super) struct Runner {
    started: Instant,
    selection: Selection,
    /// The program that runs the step which its arguments `ci NAME` name.
    program: PathBuf,
    /// For the output and the result of each step.
    folder: PathBuf,
    ended: Mutex<Ended>,
}

impl Runner {
    pub(super) fn new(selection: Selection) -> Result<Self, Failure> {
        let folder = target_directory()?.join("ci");
        let runner = Self::with(selection, folder.join("xtask"), folder)?;
        // The build replaces this program while steps are started, so they run a copy.
        let copied = std::env::current_exe().and_then(|own| fs::copy(own, &runner.program));
        copied.map_err(|error| Failure(format!("cannot copy xtask to {}: {error}", runner.program.display())))?;
        Ok(runner)
    }

    fn with(selection: Selection, program: PathBuf, folder: PathBuf) -> Result<Self, Failure> {
        fs::create_dir_all(&folder).map_err(|error| Failure(format!("{}: {error}", folder.display())))?;
        Ok(Self { started: Instant::now(), selection, program, folder, ended: Mutex::default() })
    }

    /// Runs the chosen steps of the lanes, all lanes at the same time, and waits for all of them.
    pub(super) fn side_by_side(&self, lanes: &[Lane], priority: Priority) {
        std::thread::scope(|scope| {
            for lane in lanes {
                let chosen = lane.iter().filter(|step| self.selection.has(step));
                let steps = chosen.take_while(|_| self.ended().failures.is_empty());
                scope.spawn(move || steps.for_each(|step| self.run(step.name, priority)));
            }
        });
    }

    /// Prints the table of times. The output of failed steps comes last, where a reader looks first.
    pub(super) fn finish(self) -> Result<(), Failure> {
        let (seconds, Ended { rows, remarks, failures }) = (self.seconds(), std::mem::take(&mut *self.ended()));
        println!("\n{}", times::table(rows, seconds));
        if failures.is_empty() {
            println!("ci passed in {seconds:.0} s{remarks}");
            return Ok(());
        }
        let mut reasons = Vec::new();
        for Failed { name, output, reason } in failures {
            print!("==> {name} has FAILED\n{output}");
            reasons.push(format!("`{name}`: {reason}"));
        }
        Err(Failure(format!("ci stopped at {}", reasons.join(", and at "))))
    }

    fn run(&self, name: &'static str, priority: Priority) {
        let (log, began) = (self.folder.join(format!("{name}.log")), self.seconds());
        println!("... {name} begins after {began:.0} s, and writes to {}", log.display());
        let outcome = self.run_process(name, priority, &log);
        let seconds = self.seconds() - began;
        let output = String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned();
        let processor_seconds = outcome.as_ref().ok().and_then(|passed| passed.processor_seconds);
        let mut ended = self.ended();
        ended.rows.push(Row { name, began, seconds, processor_seconds });
        match outcome {
            Ok(passed) => {
                println!("==> {name}\n{output}    {name}: ok in {seconds:.1} s");
                ended.remarks += &passed.remark;
            }
            Err(failure) => {
                println!("... {name} has FAILED. Its output follows when the running steps have ended");
                let own = output.lines().rev().find_map(|line| line.strip_prefix("error: "));
                let reason = own.map_or(failure, |reason| Failure(reason.to_owned()));
                ended.failures.push(Failed { name, output, reason });
            }
        }
    }

    fn run_process(&self, name: &str, priority: Priority, log: &Path) -> Result<Passed, Failure> {
        let failed = |error: std::io::Error| Failure(format!("cannot run it: {error}"));
        let (result, output) = (log.with_extension("json"), File::create(log).map_err(failed)?);
        // The result of an earlier run must not count.
        File::create(&result).map_err(failed)?;
        let niceness = match priority {
            Priority::Normal => "0",
            Priority::Lowest => "19",
        };
        let mut command = Command::new("nice");
        command.args(["-n", niceness]).arg(&self.program).args(["ci", name]);
        command.env(RESULT_FILE, &result).env(PROGRAMS_BUILT, "true");
        command.env("RUSTC_WORKSPACE_WRAPPER", root().join("xtask/src/ci/compile-and-lint.sh"));
        command.stdin(Stdio::null()).stdout(output.try_clone().map_err(failed)?).stderr(output);
        let status = command.status().map_err(failed)?;
        if !status.success() {
            return Err(Failure(status.to_string()));
        }
        serde_json::from_slice(&fs::read(result).map_err(failed)?)
            .map_err(|error| Failure(format!("it has left no result: {error}")))
    }

    fn seconds(&self) -> f64 {
        self.started.elapsed().as_secs_f64()
    }

    fn ended(&self) -> MutexGuard<'_, Ended> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stands in for xtask. The name of a step says how it ends.
    const PROGRAM: &str = r#"#!/bin/sh
        case "$2" in
            good) echo '{"processor_seconds":1.5,"remark":", tried twice"}' >"$XTASK_STEP_RESULT" ;;
            bad) echo 'error: a test has failed' >&2; exit 1 ;;
        esac"#;

    const fn step(name: &'static str) -> Step {
        Step::quick(name, || Ok(String::new()))
    }

    #[test]
    fn a_run_passes_only_if_each_step_says_so_and_stops_after_a_failure() {
        // The quick tier leaves out the step that would fail.
        const GOOD: Lane = &[step("good"), Step::full("bad", &[], || Ok(String::new()))];
        const BAD: Lane = &[step("bad"), step("good")];
        const SILENT: Lane = &[step("silent")];
        let folder = std::env::temp_dir().join(format!("xtask-runner-{}", std::process::id()));
        let program = folder.join("program");
        let new = || Runner::with(Selection::quick(None).unwrap(), program.clone(), folder.clone()).unwrap();
        let [good, bad, silent] = [new(), new(), new()];
        // A file that this process has open for writing could not be run while another test starts a program.
        let write = ["-c", r#"printf %s "$1" >"$0" && chmod +x "$0""#];
        assert!(Command::new("sh").args(write).arg(&program).arg(PROGRAM).status().unwrap().success());

        good.side_by_side(&[GOOD], Priority::Lowest);
        assert_eq!(good.ended().remarks, ", tried twice");
        assert!(good.finish().is_ok());

        bad.side_by_side(&[BAD], Priority::Normal);
        bad.side_by_side(&[GOOD], Priority::Normal);
        assert_eq!(bad.ended().rows.len(), 1);
        assert_eq!(bad.finish().unwrap_err().0, "ci stopped at `bad`: a test has failed");

        silent.side_by_side(&[SILENT], Priority::Normal);
        assert!(silent.finish().unwrap_err().0.contains("it has left no result"));
        fs::remove_dir_all(folder).unwrap();
    }
}
