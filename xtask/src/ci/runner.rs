//! Runs each step of CI in a process of its own. So its output stays together, and its processor time can be told.

#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::passes::{Decision, EarlierPasses, Passes};
use super::selection::Selection;
use super::step::{Lane, Passed, RESULT_FILE, Step};
use super::times::{self, Row};
use crate::workspace::{Failure, PROGRAMS_BUILT, compile_as_in_ci, root, target_directory};

#[derive(Clone, Copy)]
pub(super) enum Priority {
    Normal,
    Lowest,
}

/// What the steps that have ended leave for the end of the run.
#[derive(Default)]
struct Ended {
    rows: Vec<Row>,
    skipped: Vec<&'static str>,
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
    passes: Passes,
    /// The program that runs the step which its arguments `ci NAME` name.
    program: PathBuf,
    /// For the output and the result of each step.
    folder: PathBuf,
    ended: Mutex<Ended>,
}

impl Runner {
    pub(super) fn new(selection: Selection, earlier_passes: EarlierPasses) -> Result<Self, Failure> {
        let folder = target_directory()?.join("ci");
        let passes = Passes::new(root(), folder.clone(), earlier_passes)?;
        let runner = Self::with(selection, passes, folder.join("xtask"), folder)?;
        // The build replaces this program while steps are started, so they run a copy.
        let copied = std::env::current_exe().and_then(|own| fs::copy(own, &runner.program));
        copied.map_err(|error| Failure(format!("cannot copy xtask to {}: {error}", runner.program.display())))?;
        Ok(runner)
    }

    fn with(selection: Selection, passes: Passes, program: PathBuf, folder: PathBuf) -> Result<Self, Failure> {
        fs::create_dir_all(&folder).map_err(|error| Failure(format!("{}: {error}", folder.display())))?;
        Ok(Self { started: Instant::now(), selection, passes, program, folder, ended: Mutex::default() })
    }

    /// Runs the chosen steps of the lanes, all lanes at the same time, and waits for all of them.
    pub(super) fn side_by_side(&self, lanes: &[Lane], priority: Priority) {
        std::thread::scope(|scope| {
            for lane in lanes {
                let chosen = lane.iter().filter(|step| self.selection.has(step));
                let steps = chosen.take_while(|_| self.ended().failures.is_empty());
                scope.spawn(move || steps.for_each(|step| self.run_or_skip(step, priority)));
            }
        });
    }

    /// Prints the table of times. The output of failed steps comes last, where a reader looks first.
    pub(super) fn finish(self) -> Result<(), Failure> {
        let seconds = self.seconds();
        let Ended { rows, skipped, remarks, failures } = std::mem::take(&mut *self.ended());
        println!("\n{}", times::table(rows, seconds));
        if !skipped.is_empty() {
            println!("passed before with the same inputs: {}", skipped.join(", "));
        }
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

    fn run_or_skip(&self, step: &Step, priority: Priority) {
        match self.passes.decide(step) {
            Decision::Run => self.run(step, priority),
            Decision::RunAgain { changed_input } => {
                println!("... {} runs again, because {changed_input} has changed", step.name);
                self.run(step, priority);
            }
            Decision::Skip { remark } => {
                let mut ended = self.ended();
                ended.skipped.push(step.name);
                ended.remarks += &remark;
            }
        }
    }

    fn run(&self, step: &Step, priority: Priority) {
        let name = step.name;
        let log = self.folder.join(format!("{name}.log"));
        let began = self.seconds();
        println!("... {name} begins after {began:.0} s, and writes to {}", log.display());
        let outcome = self.run_and_remember(step, priority, &log);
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

    fn run_and_remember(&self, step: &Step, priority: Priority, log: &Path) -> Result<Passed, Failure> {
        self.passes.forget(step)?;
        let passed = self.run_process(step.name, priority, log)?;
        self.passes.remember(step, &passed.remark)?;
        Ok(passed)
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
        // Some tests start cargo themselves.
        compile_as_in_ci(&mut command);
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
