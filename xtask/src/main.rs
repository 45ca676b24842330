//! The commands of this project for developers. They run as `cargo xtask <command>`.
//!
//! They check, measure and test the code. Everything that needs to know the product itself is in `tests` or
//! `benches`, and is only started from here.

mod all_tests;
mod bench;
mod chosen_tests;
mod ci;
mod circles;
mod cluster_test;
mod code_size;
mod conformance;
mod dist;
mod install;
mod layers;
mod lint;
mod members;
mod other_systems;
mod packages;
mod released;
mod sim;
mod site;
mod soak;
mod tidy;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Checks, measures and exercises Liftbridge")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Builds the programs and puts them where the shell finds them.
    Install(install::InstallArguments),
    /// The quick tier of CI: format, lints, released interfaces and tests. `--full` adds real clients and simulations.
    Ci(ci::CiArguments),
    /// Runs some tests with the flags and features of CI, so that both share what is built.
    Test(chosen_tests::TestArguments),
    /// Holds the crates' dependencies against the table of allowed ones.
    Layers,
    /// Type-checks everything for macOS, and the client for Windows. Needs `rustup target add` for both.
    OtherSystems,
    /// Packages the client and the commit log with the crates that they need, and builds the packages.
    Packages,
    /// Fails if a released API, `.proto` file, flag, setting, metric or route has changed incompatibly.
    Released(released::ReleasedArguments),
    /// Makes a release build, and fails if the server's code exceeds its budget.
    CodeSize,
    /// Makes the files of a release: archive, Debian package, image, Helm chart, list of parts and checksums.
    Dist(dist::DistArguments),
    /// Builds the manual as a site with search, and checks its links. Needs mdBook.
    Site(site::SiteArguments),
    /// Checks the conventions that no lint knows: module docs, sizes, sleeps in tests, impure calls in pure crates.
    Tidy,
    /// Copies the files of `examples` into the pages of the manual that show them.
    CopyExamples,
    /// Runs linters and type checkers on new Python, Go, shell and JavaScript files. Needs their tools, shellcheck and
    /// actionlint, which checks the workflows of GitHub.
    Lint,
    /// Measures the server, as ratios to baselines of the same run. Builds in release mode.
    Bench(bench::BenchArguments),
    /// Runs the storage and replication core under seeded faults on virtual time.
    Sim(sim::SimArguments),
    /// Runs fresh seeds of all simulated worlds for a given time, in an optimised build, and lists those that fail.
    Soak(soak::SoakArguments),
    /// Hurts a cluster of real servers under load and reads back everything that was acknowledged.
    ClusterTest(cluster_test::ClusterTestArguments),
    /// Runs the unchanged Go client against fresh servers. Needs Go and `nats-server`.
    Conformance {
        #[command(subcommand)]
        suite: Option<conformance::Suite>,
    },
    /// Runs unchanged senders and readers against the HTTP API. Needs Python, Node.js, curl and Chromium.
    ConformanceHttp(conformance::http::HttpArguments),
    /// Runs unchanged clients and real user stores against logins, rules and quotas. Needs Python, Go, slapd and
    /// PostgreSQL.
    ConformanceSecurity(conformance::security::SecurityArguments),
    /// Uses the web console in a browser, and takes a picture of each page. Needs Python, Node.js and Chromium.
    Console(conformance::operations::OperationsArguments),
    /// Rolls a cluster from an older release to this one and back. Needs Python and Node.js.
    UpgradeTest(conformance::operations::UpgradeArguments),
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Install(arguments) => install::run(arguments),
        Command::Ci(arguments) => ci::run(&arguments),
        Command::Test(arguments) => chosen_tests::run(&arguments),
        Command::CodeSize => code_size::run(),
        Command::Layers => layers::run(),
        Command::OtherSystems => other_systems::run(),
        Command::Packages => packages::run(),
        Command::Released(arguments) => released::run(arguments),
        Command::Dist(arguments) => dist::run(&arguments),
        Command::Site(arguments) => site::run(&arguments),
        Command::Tidy => tidy::run(),
        Command::CopyExamples => tidy::copy_examples(),
        Command::Lint => lint::run(),
        Command::Bench(arguments) => bench::run(&arguments),
        Command::Sim(arguments) => sim::run(&arguments),
        Command::Soak(arguments) => soak::run(&arguments),
        Command::ClusterTest(arguments) => cluster_test::run(&arguments),
        Command::Conformance { suite: None } => conformance::run(),
        Command::Conformance { suite: Some(conformance::Suite::Kafka(arguments)) } => {
            conformance::kafka::run(&arguments)
        }
        Command::Conformance { suite: Some(conformance::Suite::Operations(arguments)) } => {
            conformance::operations::run(&arguments)
        }
        Command::Conformance { suite: Some(conformance::Suite::Readme(arguments)) } => {
            conformance::readme::run(&arguments)
        }
        Command::Conformance { suite: Some(conformance::Suite::Manual(arguments)) } => {
            conformance::manual::run(&arguments)
        }
        Command::Conformance { suite: Some(conformance::Suite::Mqtt(arguments)) } => conformance::mqtt::run(&arguments),
        Command::Conformance { suite: Some(conformance::Suite::Jetstream(arguments)) } => {
            conformance::jetstream::run(&arguments)
        }
        Command::Console(arguments) => conformance::operations::console(&arguments),
        Command::UpgradeTest(arguments) => conformance::operations::upgrade(&arguments),
        Command::ConformanceHttp(arguments) => conformance::http::run(&arguments),
        Command::ConformanceSecurity(arguments) => conformance::security::run(&arguments),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("error: {failure}");
            ExitCode::FAILURE
        }
    }
}
