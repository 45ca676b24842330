//! Publishes weather readings, each until it is acknowledged, while the leaders of the partitions are killed in
//! turn.
//!
//! The readings are split into legs. In the middle of each leg a leader is killed. The next leg begins when all
//! replicas are in sync again. So there are readings on their way whenever a leader is killed, however fast the
//! machine is. `readings` turns readings into messages, and `publishers` publishes them.

mod publishers;
mod readings;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use self::publishers::{Publishers, stall};
use self::readings::Readings;
use super::Failure;
use super::fault::Fault;
use super::hurt::{Outage, WHOLE_MAX, carry_out};
use super::judge::{Case, Verdict, judge};
use super::ledger::Ledger;
use super::nodes::{Means, Nodes};
use super::plan::Plan;
use super::report::Report;
use super::run::create_stream;
use super::schedule::Step;
use crate::weather::Weather;

const STREAM: &str = "weather";
const PARTITIONS: usize = 3;
/// The number of readings for each leader that is killed. Each partition has its leader killed at least once.
const READINGS_PER_KILL: usize = 2_000;
/// How long a leader is down. This is longer than its session, so another broker becomes the leader.
const HOLD: Duration = Duration::from_secs(4);
/// How long a leg may take until its leader is killed.
const LEG_MAX: Duration = Duration::from_secs(300);

/// Publishes all readings, kills leaders meanwhile, and reads everything back from every replica and every disk.
///
/// # Errors
/// If a server does not start, the file cannot be read, or readings are not acknowledged.
pub(super) async fn run(plan: &Plan, folder: &Path) -> Result<Report, Failure> {
    let source = plan.data.clone().unwrap_or_else(Weather::sample);
    let by_airport = Weather::by_airport(&source).map_err(|error| Failure::new(source.display(), error))?;
    let readings = Arc::new(Readings::new(by_airport, PARTITIONS));
    let mut nodes = Nodes::start(plan, folder, Means::default(), STREAM).await?;
    let partitions = u32::try_from(PARTITIONS).expect("there are few partitions");
    create_stream(&nodes, plan.storage, STREAM, partitions).await?.close().await;
    nodes.whole(WHOLE_MAX, false).await?;

    let ledger = Arc::new(Ledger::new(PARTITIONS));
    let kills = (readings.count() / READINGS_PER_KILL).max(PARTITIONS);
    println!("{} readings of {} airports, {kills} leaders to kill", readings.count(), readings.airports());
    let publishers = Publishers::start(&nodes.addresses(), STREAM, &readings, kills, &ledger);
    let (outages, mut not_whole) = kill_in_turn(kills, &mut nodes, &publishers, &ledger).await?;
    tokio::time::timeout(LEG_MAX, publishers.finish()).await.map_err(|_| stall(&ledger, LEG_MAX))??;
    let load = ledger.now();

    if let Err(failure) = nodes.whole(WHOLE_MAX, true).await {
        not_whole.push(format!("at the end: {failure}"));
    }
    let told = ledger.told();
    let case = Case {
        stream: STREAM,
        storage: plan.storage,
        told: &told,
        seen: &vec![Vec::new(); PARTITIONS],
        seen_by_kafka: &[],
        promised: readings.promised(),
        identify: &|message: &_| readings.identify(message),
    };
    let Verdict { judgement, unreadable } = judge(&mut nodes, &case).await?;
    not_whole.extend(unreadable.into_iter().map(|failure| failure.to_string()));
    Ok(Report { plan: plan.clone(), load, judgement, outages, told, left_out: Vec::new(), not_whole })
}

/// Kills the leader of one partition after the other. Also returns reports of the cluster not becoming whole in
/// between.
async fn kill_in_turn(
    kills: usize,
    nodes: &mut Nodes,
    publishers: &Publishers,
    ledger: &Ledger,
) -> Result<(Vec<Outage>, Vec<String>), Failure> {
    let (mut outages, mut not_whole) = (Vec::new(), Vec::new());
    let mut acked: watch::Receiver<usize> = publishers.acked();
    for leg in 0..kills {
        let middle = publishers.open_leg(leg);
        let reached = tokio::time::timeout(LEG_MAX, acked.wait_for(|acked| *acked >= middle)).await;
        let reached = reached.map_err(|_| stall(ledger, LEG_MAX))?;
        reached.map_err(|_| Failure("the publishers ended early".to_owned()))?;
        let step = Step {
            fault: Fault::KillLeader,
            pause: Duration::ZERO,
            hold: HOLD,
            partition: leg % PARTITIONS,
            is_patient: true,
        };
        let mut happened = carry_out(&step, nodes, ledger).await?;
        if happened.is_empty() {
            not_whole.push(format!("no server led partition {} when its leader was to be killed", step.partition));
        }
        match nodes.whole(WHOLE_MAX, false).await {
            Ok(()) => happened.iter_mut().for_each(|outage| outage.whole = Some(ledger.now())),
            Err(failure) => not_whole.push(format!("after kill {leg}: {failure}")),
        }
        outages.append(&mut happened);
    }
    Ok((outages, not_whole))
}
