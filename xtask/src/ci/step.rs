//! One check of CI: when it runs, what it needs, and what it reads.

use std::fs;

use serde::{Deserialize, Serialize};

use super::paths::Paths;
use super::times;
use crate::workspace::Failure;

/// The variable with the file into which the process of a step writes its [`Passed`].
pub(super) const RESULT_FILE: &str = "XTASK_STEP_RESULT";

/// A check.
pub(super) struct Step {
    pub(super) name: &'static str,
    /// The first tier that always has it.
    pub(super) tier: Tier,
    /// The earlier tiers have it too if one of these paths has changed.
    pulled_in_by: &'static [Paths],
    /// What it needs besides compilers and interpreters, by the names that `.ci/install` knows.
    pub(super) programs: &'static [&'static str],
    pub(super) resuming: Resuming,
    /// Returns what the last line of CI says of the step; empty = nothing.
    check: Check,
}

type Check = fn() -> Result<String, Failure>;

/// Each tier has all steps of those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    Quick,
    Full,
    Release,
}

/// What `--resume` does with a step that has passed before.
#[derive(Clone, Copy)]
pub(super) enum Resuming {
    /// The step is cheap, or later steps need what it builds.
    Repeat,
    /// Every file is an input of the step, except for these. So a file that no list names makes it run again.
    SkipIfUnchanged { never_read: &'static [Paths] },
}

/// Steps that run one after the other.
pub(super) type Lane = &'static [Step];

/// What the process of a step tells the runner.
#[derive(Serialize, Deserialize)]
pub(super) struct Passed {
    pub(super) processor_seconds: Option<f64>,
    pub(super) remark: String,
}

impl Step {
    pub(super) const fn quick(name: &'static str, check: Check) -> Self {
        Self { name, tier: Tier::Quick, pulled_in_by: &[], programs: &[], resuming: Resuming::Repeat, check }
    }

    pub(super) const fn full(name: &'static str, pulled_in_by: &'static [Paths], check: Check) -> Self {
        Self { tier: Tier::Full, pulled_in_by, ..Self::quick(name, check) }
    }

    pub(super) const fn release(name: &'static str, pulled_in_by: &'static [Paths], check: Check) -> Self {
        Self { tier: Tier::Release, pulled_in_by, ..Self::quick(name, check) }
    }

    pub(super) const fn needing(self, programs: &'static [&'static str]) -> Self {
        Self { programs, ..self }
    }

    /// Lets `--resume` skip the step if only these files have changed since it passed.
    pub(super) const fn never_reading(self, never_read: &'static [Paths]) -> Self {
        Self { resuming: Resuming::SkipIfUnchanged { never_read }, ..self }
    }

    /// The beginnings of the paths whose change pulls it into an earlier tier.
    pub(super) fn pulling_prefixes(&self) -> impl Iterator<Item = &'static str> {
        self.pulled_in_by.iter().copied().flatten().copied()
    }

    /// The beginnings of the paths that are no inputs of it.
    pub(super) fn unread_prefixes(&self) -> impl Iterator<Item = &'static str> {
        let groups = match self.resuming {
            Resuming::Repeat => &[],
            Resuming::SkipIfUnchanged { never_read } => never_read,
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
