//! Compares servers that are already running, under the same load and in the same rounds.
//!
//! The order of the servers changes from round to round, and the disk is quiet before each part. Each round also
//! measures what the machine can do at most. `docs/internals/benchmarks.md` describes the method.

mod arguments;
mod chart;
mod contender;
mod counters;
mod franz;
mod jetstream;
mod kafka;
mod liftbridge;
mod limits;
mod load;
mod proc_files;
mod ratio;
mod report;
mod request_costs;
mod rounds;
mod spread;

use tokio::runtime::Runtime;

pub use arguments::VersusArguments;
pub use report::Report;

use crate::Failure;
use crate::versus::arguments::Lineup;
use crate::versus::limits::Limits;
use crate::versus::load::Load;

/// Runs all rounds.
///
/// # Errors
/// If a server cannot be reached or refuses, or if messages are missing when they are read back.
pub fn measure(arguments: &VersusArguments) -> Result<Report, Failure> {
    let runtime = Runtime::new()?;
    let load = Load::random(arguments.messages, arguments.size);
    let Lineup { mut contenders, pairs } = arguments.lineup(runtime.handle(), &load)?;
    let limits = Limits::new(arguments.limits_directory.as_deref())?;
    if arguments.warm_up_rounds > 0 {
        eprintln!("warming up");
        rounds::run(&mut contenders, &limits, arguments.warm_up_rounds, &arguments.server_processes)?;
        eprintln!("measuring");
    }
    let rounds = rounds::run(&mut contenders, &limits, arguments.rounds, &arguments.server_processes)?;
    let report = Report::new(&load, &rounds, &pairs);
    if let Some(path) = &arguments.chart {
        std::fs::write(path, report.chart().to_string())
            .map_err(|error| format!("cannot write `{}`: {error}", path.display()))?;
    }
    Ok(report)
}
