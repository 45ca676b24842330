//! Remembers the inputs with which each step has last passed, so that `--resume` can skip it.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::inputs::Inputs;
use super::step::{Resuming, Step};
use crate::workspace::Failure;

/// Whether a run skips the steps that have passed in earlier runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EarlierPasses {
    Count,
    DoNotCount,
}

/// What a run does with a step.
pub(super) enum Decision {
    Run,
    /// The step has passed before, but this input has changed since.
    RunAgain {
        changed_input: String,
    },
    /// The step has passed with the same inputs, and left this remark for the last line of CI.
    Skip {
        remark: String,
    },
}

#[derive(Serialize, Deserialize)]
struct Pass {
    inputs: Inputs,
    remark: String,
}

/// The passes of all steps, as one run of CI sees them.
pub(super) struct Passes {
    work_tree: PathBuf,
    /// Has a file for each step whose last run has passed.
    folder: PathBuf,
    earlier: EarlierPasses,
    /// The programs are built once, at the start of a run. So these are the inputs that all steps test.
    at_start: Inputs,
}

impl Passes {
    pub(super) fn new(work_tree: PathBuf, folder: PathBuf, earlier: EarlierPasses) -> Result<Self, Failure> {
        Ok(Self { at_start: Inputs::read(&work_tree)?, work_tree, folder, earlier })
    }

    pub(super) fn decide(&self, step: &Step) -> Decision {
        if self.earlier == EarlierPasses::DoNotCount || matches!(step.resuming, Resuming::Repeat) {
            return Decision::Run;
        }
        // A file that is missing or cannot be read proves no pass.
        let stored = fs::read(self.file_of(step)).unwrap_or_default();
        let Ok(pass) = serde_json::from_slice::<Pass>(&stored) else { return Decision::Run };
        match self.at_start.change_since(&pass.inputs, step) {
            Some(input) => Decision::RunAgain { changed_input: input.to_owned() },
            None => Decision::Skip { remark: pass.remark },
        }
    }

    /// Called before a step runs. If it then fails or is interrupted, its earlier pass must not count.
    pub(super) fn forget(&self, step: &Step) -> Result<(), Failure> {
        match fs::remove_file(self.file_of(step)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(Failure(format!("cannot remove {}: {error}", self.file_of(step).display())))
            }
            _ => Ok(()),
        }
    }

    /// Called after a step has passed.
    pub(super) fn remember(&self, step: &Step, remark: &str) -> Result<(), Failure> {
        if matches!(step.resuming, Resuming::Repeat) {
            return Ok(());
        }
        let inputs = Inputs::read(&self.work_tree)?;
        // After an edit during the run, the step may have seen old programs and new files. That proves neither state.
        if let Some(input) = inputs.change_since(&self.at_start, step) {
            println!("... `--resume` will repeat {}, because {input} has changed during this run", step.name);
            return Ok(());
        }
        let file = self.file_of(step);
        let json = serde_json::to_vec(&Pass { inputs, remark: remark.to_owned() });
        let written = json.map_err(Into::into).and_then(|json| fs::write(&file, json));
        written.map_err(|error| Failure(format!("cannot write {}: {error}", file.display())))
    }

    fn file_of(&self, step: &Step) -> PathBuf {
        self.folder.join(format!("{}.passed", step.name))
    }
}
