//! Runs the requested measurements and prints their results in one table. Each group of measurements has its own
//! file in the library.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use liftbridge_benches::{
    Failure, NeighboursArguments, Scale, SizingArguments, Table, VersusArguments, measure_builds, measure_cluster,
    measure_compaction, measure_cursors, measure_groups, measure_grpc, measure_history, measure_idempotence,
    measure_idle, measure_links, measure_log, measure_misbehaving, measure_moves, measure_mqtt, measure_nats,
    measure_neighbours, measure_planner, measure_publish, measure_queues, measure_recovery, measure_schemas,
    measure_sizing, measure_stored_forms, measure_subjects, measure_versus,
};

/// What can be measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Group {
    /// Appending to and reading a log.
    Log,
    /// Keeping the newest message of each key.
    Compaction,
    /// Messages that are stored compressed, or encrypted.
    Forms,
    /// Publishers that wait for syncs.
    Publish,
    /// Publishing with stamps or message ids beside publishing without them.
    Idempotence,
    /// A worker of a queue: plain, with order by key, and beside delayed messages. A publisher beside idle queues.
    Queues,
    /// Streams that check messages against a schema beside one that does not.
    Schemas,
    /// Messages on subjects beside messages to partitions.
    Subjects,
    /// Cursors beside messages.
    Cursors,
    /// One more consumer in a large group.
    Groups,
    /// The API beside a server that does nothing.
    Grpc,
    /// NATS clients, beside nats-server.
    Nats,
    /// MQTT clients, beside Mosquitto. Needs Go.
    Mqtt,
    /// Streams without publishers and subscribers.
    Idle,
    /// A publisher of many partitions, beside a server without the console's history or beside `--other-server`.
    History,
    /// Three servers beside one.
    Cluster,
    /// Three servers with many partitions after a kill of all, on a quiet machine and on a busy one.
    Recovery,
    /// A throttled move beside its limit, and publishers during the move.
    Moves,
    /// The planner and the metadata's state machine alone, for a very large cluster.
    Planner,
    /// Mirrors and merges beside publishing, and idle mirrors.
    Links,
    /// A user beside misbehaving clients, and the same user alone.
    Misbehaving,
    /// Publishing, reading and positions at each listener, beside the build that `--other-server` names.
    Builds,
}

/// Measures Liftbridge beside what the machine could do.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// What to measure; everything when left out.
    groups: Vec<Group>,
    /// Fewer and shorter rounds: shows that the measurements work, not what the figures are.
    #[arg(long)]
    quick: bool,
    /// How often each side of a ratio is measured.
    #[arg(long)]
    rounds: Option<usize>,
    /// Fails when a bound is missed.
    #[arg(long)]
    check: bool,
    /// Another `liftbridged`, for the groups `builds` and `history`.
    #[arg(long, value_name = "PATH")]
    other_server: Option<PathBuf>,
    /// Measures only those rows of the group `builds` that have this text in their names. For the group `recovery`,
    /// `quiet` leaves out the busy machine. The group `mqtt` has the cases `fan-in`, `fan-out`, `idle` and `return`.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    only: String,
}

#[derive(Subcommand)]
enum Command {
    Versus(VersusArguments),
    Neighbours(NeighboursArguments),
    Sizing(SizingArguments),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let outcome = match &arguments.command {
        Some(Command::Versus(versus)) => compare(versus).map(|()| true),
        Some(Command::Neighbours(neighbours)) => measure_neighbours(neighbours).map(|report| {
            print!("{report}");
            true
        }),
        Some(Command::Sizing(sizing)) => measure_sizing(sizing).map(|report| {
            print!("{report}");
            true
        }),
        None => run(&arguments).map(|table| {
            print!("{table}");
            table.passes() || !arguments.check
        }),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn compare(arguments: &VersusArguments) -> Result<(), Failure> {
    let report = measure_versus(arguments)?;
    if arguments.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print!("{report}");
    }
    Ok(())
}

fn run(arguments: &Arguments) -> Result<Table, Failure> {
    let mut scale = if arguments.quick { Scale::quick() } else { Scale::full() };
    scale.rounds = arguments.rounds.unwrap_or(scale.rounds);
    let mut table = Table::default();
    for group in Group::value_variants() {
        if arguments.groups.is_empty() || arguments.groups.contains(group) {
            eprintln!("measuring {group:?}");
            table.extend(match group {
                Group::Log => measure_log(&scale)?,
                Group::Compaction => measure_compaction(&scale)?,
                Group::Forms => measure_stored_forms(&scale)?,
                Group::Publish => measure_publish(&scale)?,
                Group::Queues => measure_queues(&scale)?,
                Group::Schemas => measure_schemas(&scale)?,
                Group::Idempotence => measure_idempotence(&scale)?,
                Group::Subjects => measure_subjects(&scale)?,
                Group::Cursors => measure_cursors(&scale)?,
                Group::Groups => measure_groups(&scale)?,
                Group::Grpc => measure_grpc(&scale)?,
                Group::Nats => measure_nats(&scale)?,
                Group::Mqtt => measure_mqtt(&scale, &arguments.only)?,
                Group::Idle => measure_idle(&scale)?,
                Group::History => measure_history(&scale, arguments.other_server.as_deref())?,
                Group::Cluster => measure_cluster(&scale)?,
                Group::Recovery => measure_recovery(&scale, &arguments.only)?,
                Group::Moves => measure_moves(&scale)?,
                Group::Planner => measure_planner(&scale)?,
                Group::Links => measure_links(&scale)?,
                Group::Misbehaving => measure_misbehaving(&scale)?,
                Group::Builds => measure_builds(&scale, arguments.other_server.as_deref(), &arguments.only)?,
            });
        }
    }
    Ok(table)
}
