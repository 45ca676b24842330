//! Measures the acks of a small steady load while the server does other work. `docs/internals/benchmarks.md` describes
//! the method.

mod plain_sync;
mod report;
mod stage;
mod table;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;

pub use report::Report;

use crate::go_program::GoProgram;
use crate::neighbours::report::Measured;
use crate::neighbours::stage::{STEADY_TOPIC, Server, Stage};
use crate::neighbours::table::{NEIGHBOURS, Neighbour};
use crate::waits::Waits;
use crate::{Failure, directory};

const STEADY_SECONDS: u32 = 6;
/// The client leaves out the waits of the first fifth. The neighbour begins a little later.
const WARM_UP: Duration = Duration::from_millis(1400);

/// Measures the acks of a steady load beside other work of the same server. Needs Go.
#[derive(Args, Debug)]
pub struct NeighboursArguments {
    /// The address of a running Kafka, which is measured in turns where it has the same work.
    #[arg(long, value_name = "HOST:PORT", requires = "kafka_data")]
    kafka: Option<String>,
    /// Its `log.dirs`.
    #[arg(long, value_name = "PATH", requires = "kafka")]
    kafka_data: Option<PathBuf>,
    /// Another `liftbridged` than the one of this build.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Measures only the neighbours that have one of these texts in their names.
    #[arg(long, value_name = "TEXT", value_delimiter = ',')]
    only: Vec<String>,
    /// The records a second of the steady load.
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(100..=1_000_000))]
    rate: u32,
    /// How often each neighbour is measured.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

/// Runs all rounds.
///
/// # Errors
/// If a server cannot be started or reached, or refuses a request.
pub fn measure(arguments: &NeighboursArguments) -> Result<Report, Failure> {
    let franz = GoProgram::build("franz")?;
    let program = arguments.server.clone().unwrap_or(directory::binaries()?.join("liftbridged"));
    let is_chosen =
        |it: &&Neighbour| arguments.only.is_empty() || arguments.only.iter().any(|text| it.name.contains(text));
    let mut report = Report::default();
    for round in 1..=arguments.rounds {
        for neighbour in NEIGHBOURS.iter().filter(is_chosen) {
            eprintln!("round {round}: {}", neighbour.name);
            let ours = Stage::of_liftbridge(&franz, &program, neighbour.setup)?;
            report.add(neighbour.name, Server::Liftbridge, measure_one(&ours, neighbour, arguments.rate)?);
            drop(ours);
            if let Some((address, data)) = arguments.kafka.as_ref().zip(arguments.kafka_data.as_ref())
                && neighbour.is_in_kafka
            {
                let kafka = Stage::of_kafka(&franz, address, data)?;
                report.add(neighbour.name, Server::Kafka, measure_one(&kafka, neighbour, arguments.rate)?);
                kafka.delete_topics()?;
            }
        }
    }
    Ok(report)
}

fn measure_one(stage: &Stage<'_>, neighbour: &Neighbour, rate: u32) -> Result<Measured, Failure> {
    stage.create(STEADY_TOPIC, "-partitions=6")?;
    (neighbour.prepare)(stage)?;
    // No measurement pays for what was left unwritten before it.
    rustix::fs::sync();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let load = format!("-rate={rate} -messages={}", rate * STEADY_SECONDS);
        let steady = scope.spawn(move || stage.run("publish", STEADY_TOPIC, &load));
        thread::sleep(WARM_UP);
        let before = stage.observe(neighbour.sign)?;
        let plain_sync = scope.spawn(|| plain_sync::measure(stage.scratch(), &is_over));
        let began = Instant::now();
        let worked = (neighbour.work)(stage).map(|()| began.elapsed());
        let printed = steady.join();
        is_over.store(true, Ordering::Relaxed);
        Ok(Measured {
            acks: Waits::of_report(&printed.map_err(|_| "the steady load has panicked")??)?,
            plain_sync: plain_sync.join().map_err(|_| "the plain sync has panicked")??,
            call_time: worked?,
            sign: neighbour.sign.told(before, stage.observe(neighbour.sign)?),
        })
    })
}
