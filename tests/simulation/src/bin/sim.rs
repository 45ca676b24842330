//! Runs the simulations with a range of seeds. `cargo xtask sim` and `cargo xtask soak` start this program.
//!
//! Each seed of a cluster has a process to itself, and that process takes its random bytes from the seed. The servers
//! draw on them for ids and timeouts, and so do hash maps and tokio, which no parameter reaches.
//!
//! With `RUST_LOG=info` or another filter, the simulated servers log to stderr as real ones do.

use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_dice::Dice;
use liftbridge_simulation::{
    Failure, Summary, WorldKind, run, run_cluster, run_federation, run_jetstream, run_mqtt, run_removals, run_tables,
};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// How many seeds may fail before a world stops. Most of them fail for the same few reasons.
const FAILURES_MAX: usize = 20;
/// How many seeds there are between two progress reports.
const SEEDS_PER_WORD: u64 = 500;
/// The seed of the next random bytes.
static ENTROPY: AtomicU64 = AtomicU64::new(0);

/// Takes the place of the C library's function, from which the standard library and the crate `rand` get their seeds.
///
/// # Safety
/// `buffer` must have room for `length` bytes.
#[expect(unsafe_code, reason = "only a symbol of the program can replace the system's random bytes")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    let mut dice = Dice::new(ENTROPY.load(Ordering::Relaxed));
    for index in 0..length {
        // SAFETY: the caller has room for `length` bytes.
        unsafe { buffer.add(index).write(dice.number().to_le_bytes()[0]) };
    }
    ENTROPY.store(dice.number(), Ordering::Relaxed);
    length.cast_signed()
}

/// The runs of one world, and their results so far.
struct Runs {
    world: WorldKind,
    first: u64,
    steps: u64,
    tried: u64,
    failures: usize,
    sum: Summary,
}

impl Runs {
    /// Runs the next seed.
    fn go_on(&mut self) {
        let seed = self.first.saturating_add(self.tried);
        self.tried += 1;
        let lived = match self.world {
            WorldKind::Node => run(seed, self.steps).map_err(|failure| eprintln!("{failure}\n")).ok(),
            world => run_child(world, seed, self.steps),
        };
        match lived {
            Some(summary) => self.sum.add(summary),
            None => self.failures += 1,
        }
        if self.tried.is_multiple_of(SEEDS_PER_WORD) {
            println!("{}", self.told());
        }
    }

    fn told(&self) -> String {
        let Self { world, first, steps, tried, failures, .. } = self;
        let outcome =
            if *failures == 0 { "no rule broken".to_owned() } else { format!("{failures} seeds broke a rule") };
        format!("{world:?}: {tried} seeds from {first}, {steps} steps each, {outcome}")
    }
}

/// `None` if the seed has broken a rule. The child has said which.
fn run_child(world: WorldKind, seed: u64, steps: u64) -> Option<Summary> {
    let mut child = Command::new(std::env::current_exe().expect("this program has a path"));
    child.args([
        "--world",
        &format!("one-{}", world.name()),
        "--seed",
        &seed.to_string(),
        "--steps",
        &steps.to_string(),
    ]);
    let output = child.stderr(Stdio::inherit()).output().expect("this program can be started");
    if output.status.code().is_none() {
        eprintln!("seed {seed}: {}\n", output.status);
    }
    output.status.success().then(|| Summary::parse(&String::from_utf8_lossy(&output.stdout)))
}

fn tell_parent(outcome: Result<Summary, Failure>) -> Result<(), String> {
    outcome.map(|summary| println!("{summary}")).map_err(|failure| format!("{failure}\n"))
}

fn log_as_asked() -> Result<(), String> {
    let Ok(filter) = std::env::var("RUST_LOG") else { return Ok(()) };
    let targets = filter.parse::<Targets>().map_err(|_| {
        format!("RUST_LOG must be a level, or a list such as `info,liftbridge_broker=debug`, not `{filter}`")
    })?;
    // Raft makes hash sets for its debug lines. That draws on the random bytes, and the run would be another one.
    let targets = targets.with_target("raft", tracing::Level::WARN);
    let log = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    tracing_subscriber::registry().with(log.without_time().with_target(false).with_ansi(false)).with(targets).init();
    Ok(())
}

fn simulate(arguments: &[String]) -> Result<(), String> {
    let usage = "usage: sim --world node|cluster|federation|mqtt|jetstream|removals|tables|all \
                 --seed N --steps M --seeds K";
    let value = |name: &str| arguments.iter().skip_while(|argument| *argument != name).nth(1).ok_or(usage);
    let number = |name: &str| value(name)?.parse::<u64>().map_err(|_| usage);
    let (first, steps) = (number("--seed")?, number("--steps")?);
    // A thread takes its random bytes when it first needs some. So the log gets its own on another thread.
    std::thread::spawn(log_as_asked).join().expect("it does not panic")?;
    ENTROPY.store(first, Ordering::Relaxed);
    let worlds: &[WorldKind] = match value("--world")?.as_str() {
        "node" => &[WorldKind::Node],
        "cluster" => &[WorldKind::Cluster],
        "federation" => &[WorldKind::Federation],
        "mqtt" => &[WorldKind::Mqtt],
        "jetstream" => &[WorldKind::JetStream],
        "removals" => &[WorldKind::Removals],
        "tables" => &[WorldKind::Tables],
        "all" => &[
            WorldKind::Node,
            WorldKind::Cluster,
            WorldKind::Federation,
            WorldKind::Mqtt,
            WorldKind::JetStream,
            WorldKind::Removals,
            WorldKind::Tables,
        ],
        "one-node" => return tell_parent(run(first, steps)),
        "one-cluster" => {
            let fault = value("--fault").ok().map(|name| name.parse()).transpose()?;
            return tell_parent(run_cluster(first, steps, fault));
        }
        "one-federation" => return tell_parent(run_federation(first, steps)),
        "one-mqtt" => {
            let fault = value("--fault").ok().map(|name| name.parse()).transpose()?;
            return tell_parent(run_mqtt(first, steps, fault));
        }
        "one-jetstream" => {
            let fault = value("--fault").ok().map(|name| name.parse()).transpose()?;
            return tell_parent(run_jetstream(first, steps, fault));
        }
        "one-removals" => {
            let fault = value("--fault").ok().map(|name| name.parse()).transpose()?;
            return tell_parent(run_removals(first, steps, fault));
        }
        "one-tables" => {
            let fault = value("--fault").ok().map(|name| name.parse()).transpose()?;
            return tell_parent(run_tables(first, steps, fault));
        }
        _ => return Err(usage.to_owned()),
    };
    let seeds = number("--seeds")?;
    let new = |&world: &WorldKind| Runs { world, first, steps, tried: 0, failures: 0, sum: Summary::default() };
    let mut runs: Vec<Runs> = worlds.iter().map(new).collect();
    let goes_on = |runs: &Runs| runs.tried < seeds && runs.failures < FAILURES_MAX;
    while runs.iter().any(goes_on) {
        runs.iter_mut().filter(|runs| goes_on(runs)).for_each(Runs::go_on);
    }
    runs.iter().for_each(|runs| println!("{}\n{}", runs.told(), runs.sum));
    if runs.iter().any(|runs| runs.failures > 0) { Err("a rule is broken".to_owned()) } else { Ok(()) }
}

fn main() -> ExitCode {
    match simulate(&Vec::from_iter(std::env::args().skip(1))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::FAILURE
        }
    }
}
