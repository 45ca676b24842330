//! Runs fresh seeds of all simulated worlds for a given time.
//!
//! A fresh seed can fail for a fault of any age. So these runs are no part of a tier of CI, where they would hold up
//! a change that has nothing to do with the fault.

use std::fs::{self, File};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;

use crate::sim::{self, World};
use crate::workspace::Failure;

/// A seed takes seconds. One that takes this long hangs, and counts as failed.
const SEED_TIME_MAX: Duration = Duration::from_secs(300);
/// How often a worker looks whether its seed has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The options of `cargo xtask soak`.
#[derive(Args)]
pub(crate) struct SoakArguments {
    /// For how long new seeds begin. The build does not count.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// What is simulated. With `all`, each world gets the same number of seeds.
    #[arg(long, value_enum, default_value_t = World::All)]
    world: World,
    /// The first seed of each world; a fresh one when left out.
    #[arg(long)]
    seed: Option<u64>,
    /// Steps of each seed.
    #[arg(long, default_value_t = 600)]
    steps: u64,
    /// How many seeds run at once; one for each processor when left out.
    #[arg(long)]
    jobs: Option<NonZero<usize>>,
}

/// Builds the simulator and runs it. Fails if any seed has failed.
pub(crate) fn run(arguments: &SoakArguments) -> Result<(), Failure> {
    let program = sim::build_optimized()?;
    let soak = Soak {
        logs: program.with_file_name("seeds"),
        program,
        worlds: match arguments.world {
            World::All => {
                vec![
                    World::Node,
                    World::Cluster,
                    World::Federation,
                    World::Mqtt,
                    World::JetStream,
                    World::Removals,
                    World::Tables,
                ]
            }
            world => vec![world],
        },
        first_seed: arguments.seed.unwrap_or_else(sim::fresh_seed),
        steps: arguments.steps,
        seed_time_max: SEED_TIME_MAX,
        progress: Mutex::default(),
    };
    let jobs = arguments.jobs.or_else(|| thread::available_parallelism().ok()).map_or(1, usize::from);
    println!("seeds from {} on run for {} min, {jobs} at once", soak.first_seed, arguments.minutes);
    let end = Instant::now() + Duration::from_mins(arguments.minutes.into());
    soak.run_while(jobs, |_| Instant::now() < end)?;
    print!("{}", soak.summary());
    match soak.progress().failed.len() {
        0 => Ok(()),
        count => Err(Failure(format!("{count} seeds have failed, and their output is in {}", soak.logs.display()))),
    }
}

struct Soak {
    /// The simulator.
    program: PathBuf,
    /// The folder that keeps the output of each failed seed.
    logs: PathBuf,
    worlds: Vec<World>,
    first_seed: u64,
    steps: u64,
    seed_time_max: Duration,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// In the order of their start.
    begun: Vec<Seed>,
    failed: Vec<Seed>,
}

#[derive(Clone, Copy)]
struct Seed {
    world: World,
    number: u64,
}

impl Soak {
    /// Begins seeds as long as `goes_on` says so of the count of those that have begun, and waits for the last ones.
    fn run_while(&self, jobs: usize, goes_on: impl Fn(usize) -> bool + Sync) -> Result<(), Failure> {
        fs::create_dir_all(&self.logs).map_err(|error| Failure(format!("{}: {error}", self.logs.display())))?;
        let work = || std::iter::from_fn(|| self.next_seed(&goes_on)).try_for_each(|seed| self.try_seed(seed));
        thread::scope(|scope| {
            let workers = Vec::from_iter((0..jobs).map(|_| scope.spawn(work)));
            workers.into_iter().try_for_each(|worker| worker.join().expect("a worker does not panic"))
        })
    }

    /// The worlds take turns.
    fn next_seed(&self, goes_on: impl Fn(usize) -> bool) -> Option<Seed> {
        let mut progress = self.progress();
        let count = progress.begun.len();
        if !goes_on(count) {
            return None;
        }
        let round = (count / self.worlds.len()) as u64;
        let seed = Seed { world: self.worlds[count % self.worlds.len()], number: self.first_seed.wrapping_add(round) };
        progress.begun.push(seed);
        Some(seed)
    }

    /// A seed that fails is no error: the others go on.
    fn try_seed(&self, seed: Seed) -> Result<(), Failure> {
        let log = self.logs.join(format!("{}-{}.log", seed.world.name(), seed.number));
        let unusable = |error| Failure(format!("cannot run {}: {error}", self.program.display()));
        let child = self.start(seed, &log).map_err(unusable)?;
        let Some(reason) = self.wait_for_failure(child).map_err(unusable)? else {
            return fs::remove_file(&log).map_err(unusable);
        };
        // The run may be interrupted before its summary.
        println!("FAILED ({reason}): {}", self.command_for(seed));
        self.progress().failed.push(seed);
        Ok(())
    }

    fn start(&self, seed: Seed, log: &Path) -> std::io::Result<Child> {
        let mut command = Command::new(&self.program);
        command.args(["--world", &format!("one-{}", seed.world.name())]);
        command.args(["--seed", &seed.number.to_string(), "--steps", &self.steps.to_string()]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(log)?).spawn()
    }

    /// `None` if the seed has passed.
    fn wait_for_failure(&self, mut child: Child) -> std::io::Result<Option<String>> {
        let deadline = Instant::now() + self.seed_time_max;
        while Instant::now() < deadline {
            if let Some(status) = child.try_wait()? {
                return Ok((!status.success()).then(|| status.to_string()));
            }
            thread::sleep(POLL_INTERVAL);
        }
        child.kill()?;
        child.wait()?;
        Ok(Some(format!("no end after {:?}", self.seed_time_max)))
    }

    fn command_for(&self, Seed { world, number }: Seed) -> String {
        format!("cargo xtask sim --optimized --world {} --seed {number} --steps {}", world.name(), self.steps)
    }

    /// The counts of seeds, and a command for each one that has failed.
    fn summary(&self) -> String {
        let progress = self.progress();
        let mut lines = Vec::new();
        for &world in &self.worlds {
            let count = |seeds: &[Seed]| seeds.iter().filter(|seed| seed.world == world).count();
            lines.push(format!(
                "{}: {} seeds, {} failed\n",
                world.name(),
                count(&progress.begun),
                count(&progress.failed)
            ));
        }
        lines.push(format!("all: {} seeds, {} failed\n", progress.begun.len(), progress.failed.len()));
        lines.extend(progress.failed.iter().map(|seed| format!("    {}\n", self.command_for(*seed))));
        lines.concat()
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// Stands in for the simulator. One seed breaks a rule, one crashes, and one hangs.
    const PROGRAM: &str = r#"#!/bin/sh
        case "$2 $4" in
            "one-node 7") echo 'a rule is broken' >&2; exit 1 ;;
            "one-mqtt 8") kill -9 $$ ;;
            "one-node 9") exec tail -f /dev/null ;;
        esac"#;

    #[test]
    fn a_soak_goes_on_after_each_kind_of_failure_and_ends_with_a_command_for_each() {
        let folder = TempDir::new().unwrap();
        let program = folder.path().join("sim");
        // A file that this process has open for writing could not be run while another test starts a program.
        let write = ["-c", r#"printf %s "$1" >"$0" && chmod +x "$0""#];
        assert!(Command::new("sh").args(write).arg(&program).arg(PROGRAM).status().unwrap().success());
        let soak = Soak {
            program,
            logs: folder.path().join("seeds"),
            worlds: vec![World::Node, World::Mqtt],
            first_seed: 7,
            steps: 600,
            seed_time_max: Duration::from_secs(3),
            progress: Mutex::default(),
        };

        soak.run_while(1, |begun| begun < 9).unwrap();

        assert_eq!(
            Vec::from_iter(soak.summary().lines()),
            [
                "node: 5 seeds, 2 failed",
                "mqtt: 4 seeds, 1 failed",
                "all: 9 seeds, 3 failed",
                "    cargo xtask sim --optimized --world node --seed 7 --steps 600",
                "    cargo xtask sim --optimized --world mqtt --seed 8 --steps 600",
                "    cargo xtask sim --optimized --world node --seed 9 --steps 600",
            ]
        );
        assert_eq!(fs::read_to_string(soak.logs.join("node-7.log")).unwrap(), "a rule is broken\n");
        assert_eq!(fs::read_dir(&soak.logs).unwrap().count(), 3);
    }
}
