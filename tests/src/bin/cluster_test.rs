//! Runs a cluster of real servers, causes faults, and reads all data back. `cargo xtask cluster-test` builds and
//! starts this program.

use std::process::ExitCode;
use std::time::Duration;

use liftbridge_dice::fresh_seed;
use liftbridge_tests::cluster_test::{Failure, Fault, Plan, Report, Scenario, Storage, run};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

/// The default length of a run, in seconds.
const SECONDS: u64 = 120;

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Some(plans) = plans(&arguments) else {
        let names: Vec<&str> = Fault::ALL.into_iter().map(Fault::name).collect();
        eprintln!("usage: cluster_test [--seed N] [--seconds S] [--nodes 3|5] [--scenario NAME|all] [--data FILE]");
        eprintln!("                    [--storage local|tiered]");
        eprintln!("scenarios: {}, transactions, mqtt, weather", names.join(", "));
        return ExitCode::from(2);
    };
    for plan in plans {
        println!("{}", plan.command());
        match in_folder(&plan).await {
            Ok(report) => {
                println!("\n{report}\n{}", report.json());
                if !report.is_good() {
                    return ExitCode::FAILURE;
                }
            }
            Err(failure) => {
                eprintln!("error: {failure}\nsee it again: {}", plan.command());
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

/// Runs in a temporary folder. The folder is removed if the run is good. Otherwise it is kept, with the servers'
/// logs and data.
async fn in_folder(plan: &Plan) -> Result<Report, Failure> {
    let folder = TempDir::with_prefix("liftbridge-cluster-test-").map_err(|error| Failure(error.to_string()))?;
    let signal = |kind| signal(kind).map_err(|error| Failure(error.to_string()));
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    // Dropping the run ends its servers, and removes its network and disk.
    let outcome = tokio::select! {
        outcome = run(plan, folder.path()) => outcome,
        _ = interrupt.recv() => return Err(Failure("interrupted".to_owned())),
        _ = terminate.recv() => return Err(Failure("asked to stop".to_owned())),
    };
    if !outcome.as_ref().is_ok_and(Report::is_good) {
        println!("logs and data are kept in {}", folder.keep().display());
    }
    outcome
}

/// The runs that the arguments ask for, one for each storage; `None` if they are wrong.
fn plans(arguments: &[String]) -> Option<Vec<Plan>> {
    let (mut seed, mut seconds, mut nodes, mut scenario) = (fresh_seed(), SECONDS, 3, Scenario::All);
    let (mut data, mut storages) = (None, Storage::ALL.to_vec());
    for pair in arguments.chunks(2) {
        let [name, value] = pair else { return None };
        match name.as_str() {
            "--seed" => seed = value.parse().ok()?,
            "--seconds" => seconds = value.parse().ok()?,
            "--nodes" => nodes = value.parse().ok().filter(|nodes| [3, 5].contains(nodes))?,
            "--scenario" => scenario = Scenario::of(value)?,
            "--storage" => storages = vec![Storage::ALL.into_iter().find(|storage| storage.name() == value)?],
            "--data" => data = Some(value.into()),
            _ => return None,
        }
    }
    // Only the weather scenario reads a data file.
    let is_sensible = data.is_none() || scenario == Scenario::Weather;
    let plan =
        |storage| Plan { seed, load: Duration::from_secs(seconds), nodes, scenario, storage, data: data.clone() };
    is_sensible.then(|| storages.into_iter().map(plan).collect())
}
