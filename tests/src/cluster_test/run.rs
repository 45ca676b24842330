//! Carries out a run from the start to the report: the order of the steps, and their time limits.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_client::{Client, NewStream, ReplicationFactor};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::copy_job::{CopyJob, JobWork};
use super::disk::SmallDisk;
use super::fault::Fault;
use super::group::{Group, GroupWork};
use super::hurt::{Outage, WHOLE_MAX, carry_out};
use super::judge::{Case, Verdict, judge};
use super::ledger::Ledger;
use super::message_id::MessageId;
use super::mqtt::{MqttClients, MqttWork};
use super::network::Network;
use super::nodes::{Means, Nodes};
use super::plan::{Plan, Scenario, Storage};
use super::readers::Readers;
use super::report::Report;
use super::schedule::Schedule;
use super::workload::{Load, Once};
use super::{Failure, go_client, kafka_readers, tiering, weather};
use crate::api::wire;

const STREAM: &str = "cluster-test";
const PARTITIONS: u32 = 6;
const REPLICAS: u32 = 3;
/// The size of the disk that is filled: room for a server's own files and for the load.
const DISK_BYTES: u64 = 256 << 20;
const DISK_BYTES_PER_SECOND: u64 = 1 << 20;
/// How long the load goes on after the last fault, so that the end of its outage is measured.
const LAST_PAUSE: Duration = Duration::from_secs(3);
/// The time between two messages of a partition, in a run without all clients.
const LIGHT_PAUSE: Duration = Duration::from_millis(500);

/// Starts the servers, causes faults under load, and reads everything back. Data and logs stay in `folder`.
///
/// # Errors
/// If a server does not start or stop, or does not return its data.
pub async fn run(plan: &Plan, folder: &Path) -> Result<Report, Failure> {
    match plan.scenario {
        Scenario::Weather => weather::run(plan, folder).await,
        Scenario::All | Scenario::Transactions | Scenario::Mqtt | Scenario::Only(_) => run_faults(plan, folder).await,
    }
}

async fn run_faults(plan: &Plan, folder: &Path) -> Result<Report, Failure> {
    let (faults, means, mut left_out) = allowed(plan, folder);
    let has_all_clients = plan.scenario.has_all_clients();
    let program = if has_all_clients { go_client::build(folder).await? } else { None };
    let mut nodes = Nodes::start(plan, folder, means, STREAM).await?;
    let client = create_stream(&nodes, plan.storage, STREAM, PARTITIONS).await?;
    nodes.whole(WHOLE_MAX, false).await?;

    let ledger = Arc::new(Ledger::new(usize::try_from(PARTITIONS).expect("it is small")));
    let (end, over) = watch::channel(false);
    let load = Load {
        ledger: Arc::clone(&ledger),
        servers: nodes.addresses(),
        kafka_servers: nodes.kafka_addresses(),
        mqtt_servers: nodes.mqtt_addresses(),
        stream: STREAM.to_owned(),
        partitions: PARTITIONS,
        seed: plan.seed,
        over,
    };
    let side_loads = SideLoads::start(plan, &nodes, &load).await?;
    let mut publishers = if has_all_clients { load.start() } else { load.start_one_by_one(LIGHT_PAUSE) };
    match program {
        Some(program) => drop(publishers.spawn(go_client::run(program, load.clone()))),
        None if has_all_clients => left_out.push("the Go client: Go is not installed here".to_owned()),
        None => {}
    }
    let readers = Readers::start(&client, &load);
    let kafka_readers = if has_all_clients { kafka_readers::start(&load) } else { JoinSet::new() };
    let group = has_all_clients.then(|| Group::start(&client, &load));
    let schedule = Schedule::new(plan.seed, faults, usize::try_from(PARTITIONS).expect("it is small"));
    let (outages, mut not_whole) = hurt(plan, schedule, &mut nodes, &ledger).await?;
    end.send_replace(true);
    let load_time = ledger.now();
    publishers.join_all().await;

    if let Err(failure) = nodes.whole(WHOLE_MAX, true).await {
        not_whole.push(format!("at the end: {failure}"));
    }
    let seen = readers.finish().await;
    let seen_by_kafka: Vec<_> = kafka_readers.join_all().await.into_iter().flatten().collect();
    let group = match group {
        Some(group) => group.finish(&ledger.told()).await?,
        None => GroupWork::default(),
    };
    let SideWork { job, mqtt } = side_loads.finish(&nodes).await?;
    let told = ledger.told();
    // Kafka's producers repeat batches on purpose, so their duplicates prove nothing about the others.
    if told.once.iter().all(|(once, outcomes)| outcomes.duplicates == 0 || *once == Once::Kafka) {
        left_out.push("that a repeated message is stored once: no message was answered as a duplicate".to_owned());
    }
    let identify = |message: &wire::Message| MessageId::of(&message.key, &message.value);
    let case = Case {
        stream: STREAM,
        storage: plan.storage,
        told: &told,
        seen: &seen,
        seen_by_kafka: &seen_by_kafka,
        promised: &[],
        identify: &identify,
    };
    let Verdict { mut judgement, unreadable } = judge(&mut nodes, &case).await?;
    judgement.weigh_group(&told, &group);
    judgement.weigh_job(&job);
    judgement.weigh_mqtt(&mqtt);
    not_whole.extend(unreadable.into_iter().map(|failure| failure.to_string()));
    Ok(Report { plan: plan.clone(), load: load_time, judgement, outages, told, left_out, not_whole })
}

/// The clients that have their own streams, if the scenario has them.
#[derive(Default)]
struct SideLoads {
    job: Option<CopyJob>,
    mqtt: Option<MqttClients>,
}

/// What they have done.
#[derive(Default)]
struct SideWork {
    job: JobWork,
    mqtt: MqttWork,
}

impl SideLoads {
    async fn start(plan: &Plan, nodes: &Nodes, load: &Load) -> Result<Self, Failure> {
        let mut loads = Self::default();
        if plan.scenario.has_mqtt_clients() {
            loads.mqtt = Some(MqttClients::start(nodes, plan.storage, load).await?);
        }
        if plan.scenario.has_copy_job() {
            loads.job = Some(CopyJob::start(nodes, plan.storage, load).await?);
        }
        Ok(loads)
    }

    async fn finish(self, nodes: &Nodes) -> Result<SideWork, Failure> {
        let mut work = SideWork::default();
        if let Some(job) = self.job {
            work.job = job.finish(nodes).await?;
        }
        if let Some(mqtt) = self.mqtt {
            work.mqtt = mqtt.finish(nodes).await?;
        }
        Ok(work)
    }
}

/// The faults that this machine allows, the means for them, and the faults that are left out.
fn allowed(plan: &Plan, folder: &Path) -> (Vec<Fault>, Means, Vec<String>) {
    let mut faults = plan.scenario.faults();
    let (mut means, mut left_out) = (Means::default(), Vec::new());
    if faults.iter().any(|fault| fault.needs_network()) {
        match Network::make(plan.nodes) {
            Ok(network) => means.network = Some(network),
            Err(failure) => left_out.push(format!("cuts of the network: {failure}")),
        }
    }
    if faults.iter().any(|fault| fault.needs_disk()) {
        let path = folder.join(format!("node-{}", plan.nodes - 1));
        match SmallDisk::mount(&path, DISK_BYTES + plan.load.as_secs() * DISK_BYTES_PER_SECOND) {
            Ok(disk) => means.disk = Some(disk),
            Err(failure) => left_out.push(format!("a full disk: {failure}")),
        }
    }
    faults.retain(|fault| {
        (means.network.is_some() || !fault.needs_network()) && (means.disk.is_some() || !fault.needs_disk())
    });
    (faults, means, left_out)
}

/// Creates a stream with three replicas, and returns a client for it.
pub(super) async fn create_stream(
    nodes: &Nodes,
    storage: Storage,
    name: &str,
    partitions: u32,
) -> Result<Client, Failure> {
    let addresses: Vec<String> = nodes.addresses().iter().map(ToString::to_string).collect();
    let client = Client::builder(addresses).connect().await.map_err(|error| Failure::new("no client", error))?;
    let stream = NewStream::new(name).partitions(partitions).replication_factor(ReplicationFactor::Count(REPLICAS));
    let stream = if storage == Storage::Tiered { stream.settings(tiering::stream_settings()) } else { stream };
    client.create_stream(stream).await.map_err(|error| Failure::new("no stream", error))?;
    Ok(client)
}

/// Carries out the schedule for as long as there is load. Also returns reports of the cluster not becoming whole in
/// between.
async fn hurt(
    plan: &Plan,
    schedule: Schedule,
    nodes: &mut Nodes,
    ledger: &Ledger,
) -> Result<(Vec<Outage>, Vec<String>), Failure> {
    let (mut outages, mut not_whole) = (Vec::new(), Vec::new());
    for step in schedule {
        // Every step has to end before the load does.
        if ledger.now() + step.pause + step.hold + LAST_PAUSE > plan.load {
            break;
        }
        tokio::time::sleep_until(Instant::now() + step.pause).await;
        let mut happened = carry_out(&step, nodes, ledger).await?;
        if step.is_patient {
            match nodes.whole(WHOLE_MAX, false).await {
                Ok(()) => happened.iter_mut().for_each(|outage| outage.whole = Some(ledger.now())),
                Err(failure) => not_whole.push(format!("after {}: {failure}", step.fault)),
            }
        }
        outages.append(&mut happened);
    }
    let rest = plan.load.saturating_sub(ledger.now());
    tokio::time::sleep_until(Instant::now() + rest.max(LAST_PAUSE)).await;
    Ok((outages, not_whole))
}
