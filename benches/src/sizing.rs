//! Measures what each of three servers needs for a steady load. `docs/sizing.md` has the figures.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use clap::Args;

use crate::Failure;
use crate::directory::{self, file_bytes, files_below};
use crate::figures::{median, to_f64};
use crate::go_program::{GoProgram, run_step};
use crate::markdown::{figure, write_table};
use crate::process::ServerProcess;
use crate::waits::Waits;

const SERVERS: usize = 3;

/// Measures the memory, cores and disk of three servers under a steady load of Kafka's clients. Needs Go.
#[derive(Args, Debug)]
pub struct SizingArguments {
    /// The messages a second of all producers together. They go to the partitions in turn, and one consumer reads all.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// The bytes of a message.
    #[arg(long, default_value_t = 1000)]
    size: u32,
    /// The partitions of the topic. Each has three replicas.
    #[arg(long, default_value_t = 6)]
    partitions: u32,
    /// The producers, each with its own connections.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    producers: u32,
    /// How long a producer waits to fill a batch, like Kafka's `linger.ms`.
    #[arg(long, default_value_t = 5)]
    linger_ms: u32,
    /// The length of a round. The client gives up after ten minutes.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=300))]
    seconds: u32,
    /// How often the load is measured, each time on new servers.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Another `liftbridged` than the one of this build.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
}

/// What [`measure`] has found.
#[derive(Debug)]
pub struct Report(Vec<Round>);

#[derive(Debug)]
struct Round {
    /// Less than the chosen rate if the machine could not keep up.
    messages_per_second: f64,
    acks: Waits,
    servers: Vec<Usage>,
}

/// What one server has used in a round.
#[derive(Debug)]
struct Usage {
    cores: f64,
    idle_mebibytes: f64,
    peak_mebibytes: f64,
    log_bytes_per_message: f64,
    open_files: f64,
}

/// Runs all rounds.
///
/// # Errors
/// If a server cannot be started or reached, or refuses a request.
pub fn measure(arguments: &SizingArguments) -> Result<Report, Failure> {
    let franz = GoProgram::build("franz")?;
    let program = arguments.server.clone().unwrap_or(directory::binaries()?.join("liftbridged"));
    let rounds = (0..arguments.rounds).map(|_| measure_round(arguments, &program, &franz));
    Ok(Report(rounds.collect::<Result<_, _>>()?))
}

fn measure_round(arguments: &SizingArguments, program: &Path, franz: &GoProgram) -> Result<Round, Failure> {
    let SizingArguments { rate, size, partitions, producers, linger_ms, seconds, .. } = arguments;
    let scratch = directory::scratch()?;
    let folders: [PathBuf; SERVERS] = std::array::from_fn(|number| scratch.path().join(format!("server-{number}")));
    let servers = start_cluster(program, &folders)?;
    let address = servers[0].kafka_address()?.to_string();
    let messages = u64::from(*rate) * u64::from(*seconds);
    let flags = format!(
        "-address={address} -topic=load -partitions={partitions} -replicas={SERVERS} -messages={messages} \
         -rate={rate} -size={size} -producers={producers} -linger={linger_ms}ms"
    );
    let client = || {
        let mut command = Command::new(franz.path());
        command.args(flags.split_whitespace());
        command
    };
    run_step(client(), "create")?;
    // No round pays for what was left unwritten before it.
    rustix::fs::sync();
    let idle_kib = servers.iter().map(ServerProcess::resident_kib).collect::<Result<Vec<_>, _>>()?;
    let times_before = servers.iter().map(ServerProcess::processor_time).collect::<Result<Vec<_>, _>>()?;
    let began = Instant::now();
    let mut consumer = client().arg("read").stdout(Stdio::null()).spawn()?;
    let published = run_step(client(), "publish");
    if published.is_err() {
        // It would wait for messages that never come.
        consumer.kill()?;
    }
    let consumed = consumer.wait()?;
    let published = published?;
    if !consumed.success() {
        return Err(format!("the consumer ended with {consumed}").into());
    }
    let elapsed = began.elapsed();
    let usage = |(number, server): (usize, &ServerProcess)| {
        Ok(Usage {
            cores: server.processor_time()?.saturating_sub(times_before[number]).div_duration_f64(elapsed),
            idle_mebibytes: to_f64(idle_kib[number]) / 1024.0,
            peak_mebibytes: to_f64(server.peak_resident_kib()?) / 1024.0,
            log_bytes_per_message: to_f64(log_bytes(&folders[number])) / to_f64(messages),
            open_files: to_f64(server.open_files()?),
        })
    };
    Ok(Round {
        messages_per_second: to_f64(messages) / elapsed.as_secs_f64(),
        acks: Waits::of_report(&String::from_utf8(published.stdout)?)?,
        servers: servers.iter().enumerate().map(usage).collect::<Result<_, Failure>>()?,
    })
}

fn start_cluster(program: &Path, folders: &[PathBuf]) -> Result<Vec<ServerProcess>, Failure> {
    let mut servers = Vec::<ServerProcess>::new();
    for data in folders {
        let mut settings = "clustering.listen: 127.0.0.1:0".to_owned();
        if let Some(founder) = servers.first() {
            settings += &format!("\nclustering.join: [\"{}\"]", founder.peer_address()?);
        }
        servers.push(ServerProcess::configured(program, data, &settings)?);
    }
    Ok(servers)
}

/// The journal is left out, because its size does not grow with the messages.
fn log_bytes(data: &Path) -> u64 {
    files_below(&data.join("streams")).iter().map(|file| file_bytes(file)).sum()
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let row = |name: &str, of_round: &dyn Fn(&Round) -> f64| {
            [name.to_owned(), figure(median(self.0.iter().map(of_round).collect()))]
        };
        let highest = |name: &str, of_server: fn(&Usage) -> f64| {
            row(name, &|round| round.servers.iter().map(of_server).fold(0.0, f64::max))
        };
        let millis = |time: Duration| time.as_secs_f64() * 1000.0;
        let rows = [
            row("messages a second, written and read", &|round| round.messages_per_second),
            row("ack, median, ms", &|round| millis(round.acks.median)),
            row("ack, 99th percentile, ms", &|round| millis(round.acks.percentile_99)),
            highest("cores", |server| server.cores),
            highest("memory before the load, MiB", |server| server.idle_mebibytes),
            highest("memory at its peak, MiB", |server| server.peak_mebibytes),
            highest("bytes on disk for a message", |server| server.log_bytes_per_message),
            highest("open files, without clients", |server| server.open_files),
        ];
        write_table(f, ["", "median of the rounds"], &rows)?;
        writeln!(f, "\nEach resource is that of the server which used most of it.")
    }
}
