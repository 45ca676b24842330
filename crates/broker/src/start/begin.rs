//! Starts a node from a volume, in this order:
//!
//! 1. Find the server's id, under which everything else is stored, and the id of its data directory.
//! 2. Open the metadata. If there is none, join a cluster that lets this server in, or found a new one. This is
//!    refused if the volume holds streams that the new metadata would not know.
//! 3. Write what a crash has left in the journal to the logs. Remove what deleted streams left: their names cannot be
//!    used again before that.
//! 4. Register the broker, which ends all its earlier incarnations. With peers, this takes as long as they need to
//!    agree.
//! 5. Open the partitions that this broker keeps, in the state that was committed at one index.
//! 6. Carry out what is committed after that index. Send heartbeats, and wait until the controller has heard the
//!    first: a client that learns that this server is ready may rely on it for a new stream. A new server also waits
//!    a moment for the other founders.
//! 7. Create the servers' own streams, if this server is the controller and they do not exist.
//!
//! From the fourth step on, the node can be asked what it knows.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::num::NonZero;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::housekeeping;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{
    AgreedStreams, Applied, LogIndex, NoteJoinedError, Part, Presence, RaftStatus, Recovery, Stream, note_joined,
};
use liftbridge_partition::{Clock, Missing, SharedFiles, SystemClock, has_threads, spawn_blocking};
use liftbridge_pool::ComputePool;
use liftbridge_types::BrokerId;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::access_follower::AccessNotifier;
use crate::broker::Broker;
use crate::cluster::{ClusterMember, Progress, Question, Readiness};
use crate::config::BrokerConfig;
use crate::coordinators::Coordinators;
use crate::directories;
use crate::disk_watch::DiskWatch;
use crate::errors::StartError;
use crate::follow::{
    MetadataFollower, carry_out_requests, check_disk_speed, complete_paused, give_back_leaderships, make_way_when_full,
    scrub_in_rounds, send_heartbeats,
};
use crate::group_state::MemberSessions;
use crate::histories::Histories;
use crate::inbox::Inbox;
use crate::node::Node;
use crate::own_streams::{own_subject, publish_activity, read_ahead, wait_for_own_stream};
use crate::read::{make_cursors_stream, put_out_the_silent, tell_of_the_unread};
use crate::start::feature_level::{allow_new_files_when_safe, tell_of_held_level};
use crate::start::identity::{Identity, identify};
use crate::start::join_cluster::{Membership, join_cluster};
use crate::start::open_metadata::{Opened, open_metadata};
use crate::start::registration::register;
use crate::streams::{ACTIVITY, CURSORS, LateRelay, LocalReplicas, is_reserved};

/// The most committed events that may wait to be carried out here. If one more does not fit, raft's thread stops, and
/// this server does not vote. That may cost the cluster its majority. So there is room for the events of a restart in
/// a cluster of a hundred thousand partitions, while this server opens its own. Each waiting event takes a few
/// hundred bytes. An empty queue takes none.
const DECISIONS_WAITING_MAX: usize = 262_144;
/// How long a new server waits for the other servers that its cluster is founded with. Those that run ask to join every
/// second, and the cluster must also come up if one of them does not run.
const FOUNDERS_TIMEOUT: Duration = Duration::from_secs(5);

/// The rest of a broker's start: registration with the cluster, and opening its partitions.
#[must_use = "a broker that does not finish its start takes nothing in"]
#[derive(Debug)]
pub struct Start {
    node: Arc<Node>,
    config: BrokerConfig,
    identity: Identity,
    /// Which records may be missing although an earlier run reported them as durable.
    missing: Missing,
    question: Question,
    follower: MetadataFollower,
    recovery: Recovery,
}

impl Broker {
    /// Opens the metadata, or founds a cluster. Then opens every partition and serves it.
    ///
    /// # Errors
    /// Fails if the metadata cannot be read or the volume cannot be used. A partition that cannot be opened does not
    /// fail the start: it is offline and reports the reason.
    #[boxed]
    pub async fn start(config: BrokerConfig) -> Result<Self, StartError> {
        let (broker, start) = Self::begin(config).await?;
        start.finish().await?;
        Ok(broker)
    }

    /// Opens the metadata, or founds a cluster. Only a server that joins a cluster needs other servers for this. From
    /// then on the broker answers questions about what it knows. It opens no partition and accepts nothing until
    /// [`Start::finish`] returns.
    ///
    /// # Errors
    /// Fails if the metadata cannot be read or the volume cannot be used.
    #[boxed]
    pub async fn begin(config: BrokerConfig) -> Result<(Self, Start), StartError> {
        let (node, start) = begin_node(config, Arc::new(SystemClock::new()), |_| ()).await?;
        Ok((Self::of(node), start))
    }
}

/// A server that a cluster refuses takes back the identity that it has just written.
async fn join_or_take_back(config: &BrokerConfig, identity: &Identity) -> Result<Option<Membership>, StartError> {
    let joined = maybe_join(config, identity).await;
    if matches!(joined, Err(StartError::Refused { .. })) {
        let identity = identity.clone();
        let take_back = move |config: &BrokerConfig| {
            identity.take_back(&*config.volume);
            Ok(())
        };
        on_a_thread(config, take_back).await?;
    }
    joined
}

/// Steps 1 to 3. Afterwards the node can be asked what it knows. It has no partition open. `observe` sees each change
/// of the metadata before it is carried out.
pub(crate) async fn begin_node(
    config: BrokerConfig,
    clock: Arc<dyn Clock>,
    observe: impl Fn(&Applied) + Send + 'static,
) -> Result<(Arc<Node>, Start), StartError> {
    let disk = Arc::<DiskWatch>::default();
    let config = BrokerConfig { volume: disk.watch(config.volume), ..config };
    let identity = on_a_thread(&config, identify).await?;
    let membership = join_or_take_back(&config, &identity).await?;
    let (deliver, applied) = mpsc::channel(DECISIONS_WAITING_MAX);
    // The receiver is gone only if the broker is gone. Then nothing is carried out any more.
    let deliver = move |applied| {
        observe(&applied);
        if has_threads() { drop(deliver.blocking_send(applied)) } else { drop(deliver.try_send(applied)) }
    };
    let (stand, raft_status) = watch::channel(RaftStatus { part: Part::Member, controller: None, alone: true });
    let for_opening = identity.clone();
    let opened = on_a_thread(&config, move |config| open_metadata(config, &for_opening, deliver, stand)).await?;
    let Opened { metadata, recovery, journal, unremoved, missing } = opened;
    let (carried_out, progress) = Progress::starting_at(recovery.index);
    let peers = Arc::clone(&config.cluster.peers);
    let member = Arc::new(ClusterMember::new(identity.id.clone(), metadata, peers, raft_status, progress, disk));
    let files = SharedFiles { known_logs: Arc::clone(&identity.known_logs), journal };
    let replicas = LocalReplicas::start(Arc::clone(&member), &config, files, clock);
    let shared_tables = Arc::default();
    let node = Arc::new(Node {
        member,
        advertised: (config.advertised_host.clone(), config.advertised_port),
        revision: config.revision,
        key_source: config.key_source.clone(),
        runtime: Handle::current(),
        external: OnceLock::new(),
        links: OnceLock::new(),
        coordinators: Coordinators::new(&config, &replicas.defaults, &shared_tables),
        replicas: Arc::new(replicas),
        balancing: crate::balancing_state::BalancingState::new(&config.cluster),
        group_timeouts: config.group_timeouts,
        member_sessions: MemberSessions::new(identity.id.clone(), config.group_timeouts.consumer),
        memberships: Default::default(),
        group_readers: Arc::default(),
        queues: crate::queue_state::ActiveQueues::new(config.queues_bytes_max),
        mqtt_connections: Default::default(),
        schemas: crate::schema_state::SchemaState::new(config.schemas.clone()),
        tables: Default::default(),
        compute: compute_pool(),
        jetstream: OnceLock::new(),
        sweeps: Default::default(),
        backup_hold: Default::default(),
        access: AccessNotifier::default(),
        late_relay: LateRelay::default(),
        settings: OnceLock::new(),
        config_troubles: OnceLock::new(),
        histories: Histories::new(config.history_bytes_max),
        key_hash: config.key_hash,
        clients: OnceLock::new(),
        served_links: Default::default(),
        compacted_archives: Default::default(),
        shared_tables,
        has_founded: identity.presence == Presence::Nothing && membership.is_none(),
    });
    node.watch_producers();
    if identity.presence == Presence::State && !config.cluster.join.is_empty() {
        say_that_it_has_joined(&node, config.cluster.founds);
    }
    let question = Question::new(config.cluster.clone(), identity.directory.clone(), recovery.raft_id);
    node.watch_tables_of_readers();
    meet_peers(&node, question.clone(), membership);
    let follower = MetadataFollower::new(&node, applied, carried_out, unremoved);
    Ok((Arc::clone(&node), Start { node, config, identity, missing, question, follower, recovery }))
}

impl Start {
    /// Steps 4 to 7. Returns when the broker takes requests. Until then, it waits for the other servers of its
    /// cluster to register it.
    ///
    /// # Errors
    /// Fails if the cluster has no place for the broker, or if the volume cannot be used. A partition that cannot be
    /// opened does not fail the start: it is offline and reports the reason.
    #[boxed]
    pub async fn finish(self) -> Result<(), StartError> {
        let Self { node, config, identity, missing, question, mut follower, recovery } = self;
        let incarnation =
            register(&node, &config, (&identity, missing), &question, &mut follower, recovery.raft_id).await?;
        if let Some(failure) = node.member.metadata.failure() {
            return Err(StartError::Metadata { reason: failure.to_string() });
        }
        node.member.on_registered(incarnation);
        tell_of_held_level(&node.member, &config.cluster);
        allow_new_files_when_safe(&node.replicas);
        // No log is cleaned by the settings of the last run, or by a clock that no other server has confirmed.
        let prepared =
            async { tokio::join!(housekeeping::declare_settings(&node), housekeeping::compare_clocks(&node)) };
        follower.catch_up_during(&node, prepared).await;
        node.tell_of_producers();
        node.tell_of_moves();
        let opened_at = open_streams(&node, config.log_workers).await?;
        follower.begin_after(&node, opened_at).await;
        node.tell_of_producers();
        if let Some(stream) = node.replicas.streams.get(CURSORS.name) {
            stream.partitions.iter().for_each(|partition| read_ahead(&node, &stream, partition));
        }
        node.follow_groups(None);
        node.member.readiness.send_replace(Readiness::Opened);
        tokio::spawn(follower.run());
        tokio::spawn(housekeeping::keep_settings_declared(Arc::downgrade(&node)));
        tokio::spawn(housekeeping::keep_comparing_clocks(Arc::downgrade(&node)));
        tokio::spawn(housekeeping::check_kept_copies(Arc::downgrade(&node)));
        tokio::spawn(housekeeping::remove_tombstones(Arc::downgrade(&node)));
        tokio::spawn(housekeeping::keep_erasing_journal(Arc::downgrade(&node)));
        tokio::spawn(put_out_the_silent(Arc::downgrade(&node)));
        tokio::spawn(tell_of_the_unread(Arc::downgrade(&node)));
        tokio::spawn(crate::transactions::watch_transactions(Arc::downgrade(&node)));
        tokio::spawn(crate::queues::maintain_stores(Arc::downgrade(&node)));
        tokio::spawn(crate::mqtt::maintain_sessions(Arc::downgrade(&node)));
        tokio::spawn(crate::jetstream::look_after_streams(Arc::downgrade(&node)));
        tokio::spawn(crate::schemas::follow_schemas(Arc::downgrade(&node)));
        tokio::spawn(crate::own_streams::reclaim_internal_streams(Arc::downgrade(&node)));
        tokio::spawn(crate::follow::watch_network(Arc::downgrade(&node), config.cluster.session_timeout()));
        tokio::spawn(give_back_leaderships(Arc::downgrade(&node)));
        tokio::spawn(crate::balancing::keep_balanced(Arc::downgrade(&node)));
        tokio::spawn(complete_paused(Arc::downgrade(&node.replicas)));
        tokio::spawn(make_way_when_full(Arc::downgrade(&node)));
        tokio::spawn(check_disk_speed(Arc::downgrade(&node), config.cluster.disk_timeout));
        if let Some(scrub) = config.scrub {
            tokio::spawn(scrub_in_rounds(Arc::downgrade(&node.replicas), scrub));
        }
        tokio::spawn(node.replicas.announce_lease_changes());
        if let Some(requests) = node.replicas.host.take_requests() {
            tokio::spawn(carry_out_requests(Arc::downgrade(&node.replicas), requests));
        }
        tokio::spawn(send_heartbeats(Arc::downgrade(&node.replicas), config.cluster.session_timeout(), question));
        if identity.presence == Presence::Nothing {
            wait_for_founders(&node, &config.cluster.founders).await;
        }
        be_heard_of(&node, config.cluster.session_timeout()).await;
        keep_own_streams(&node, &config).await;
        crate::archive::begin(&node);
        node.member.readiness.send_replace(Readiness::Started);
        tracing::info!(id = %node.member.id, founded = recovery.founded, "broker started");
        Ok(())
    }
}

/// Step 2 for a server that joins a cluster. Until it has received the cluster's state, it asks at every start to be
/// let in.
async fn maybe_join(config: &BrokerConfig, identity: &Identity) -> Result<Option<Membership>, StartError> {
    let Identity { id, directory, presence, had_streams, .. } = identity;
    let cluster = &config.cluster;
    cluster.peers.introduce(id, None);
    let asks = match presence {
        Presence::State => false,
        Presence::Joined { .. } => true,
        Presence::Nothing => !cluster.join.is_empty() || cluster.discovery.is_some(),
    };
    if !asks {
        return Ok(None);
    }
    if *presence == Presence::Nothing && *had_streams {
        let reason = format!(
            "there are streams, and no directory `raft` that says of which cluster: bring that back, or, if other servers have \
             what is here, run `liftbridge-admin cluster remove {id}` and join with an empty data directory"
        );
        return Err(StartError::Storage { reason });
    }
    let Some(membership) = join_cluster(cluster, id, directory, presence).await? else { return Ok(None) };
    let (raft_id, cluster_id) = (membership.raft_id, membership.cluster_id.clone());
    if *presence == Presence::Nothing {
        let noted = on_a_thread(config, move |config| Ok(note_joined(&*config.volume, raft_id, &cluster_id))).await?;
        noted.map_err(|error: NoteJoinedError| StartError::Join { reason: error.to_string() })?;
    }
    tracing::info!(cluster = membership.cluster_id, raft_id = %membership.raft_id, "let into the cluster");
    Ok(Some(membership))
}

/// A server with data does not ask to be let in. If no other server takes part in its cluster, and it is not
/// configured to found one, the operator probably wanted something else. So the log says it.
fn say_that_it_has_joined(node: &Node, founds: bool) {
    let (id, state) = (&node.member.id, node.member.metadata.state());
    let (cluster, streams) =
        (state.cluster_id(), state.streams().iter().filter(|stream| !is_reserved(stream.name.as_str())).count());
    let others = state.nodes().iter().filter(|(_, other)| other.broker != *id).count();
    if others > 0 || founds {
        tracing::info!(%id, cluster, others, "this server is a member of a cluster already: `clustering.join` is ignored");
    } else {
        tracing::warn!(%id, cluster, streams, "`clustering.join` is ignored: the data directory holds a cluster of this server alone. To join another \
             one, start it with an empty data directory; what is in this one stays behind");
    }
}

/// Opens the links: the other servers can call this one, and this one can call those that it knows.
fn meet_peers(node: &Arc<Node>, question: Question, membership: Option<Membership>) {
    let cluster_id = node.member.metadata.state().cluster_id().to_owned();
    node.member.peers.introduce(&node.member.id, Some(&cluster_id));
    // The inbox comes first, because it has to hear of each link that opens.
    node.member.open(Inbox::new(node, question));
    let knows_any = node.member.metadata.state().nodes().iter().len() > 0;
    match membership {
        Some(Membership { peers, .. }) if !knows_any => {
            let peers: BTreeMap<BrokerId, String> =
                peers.into_iter().filter(|(peer, _)| *peer != node.member.id).collect();
            node.member.peers.set_peers(&peers);
        }
        _ => node.member.tell_peers(),
    }
}

/// Waits until the controller hears from this broker, and until its server votes, if it is to vote. Waits for
/// `timeout` at most, because the controller may be gone at the moment. So once a server has started, the cluster
/// can usually lose another one.
async fn be_heard_of(node: &Node, timeout: Duration) {
    let is_fenced = || node.member.metadata.state().brokers().get(&node.member.id).is_some_and(|broker| broker.fenced);
    let is_unheard = || (is_fenced() || is_to_vote(node)) && !node.member.raft_status.borrow().alone;
    wait_while(node, is_unheard, timeout).await;
}

/// Waits for the other servers of a new cluster. A stream that is created without them would get fewer replicas than
/// its creator expects.
async fn wait_for_founders(node: &Node, founders: &BTreeSet<BrokerId>) {
    let is_missing = |id: &BrokerId| !node.member.metadata.state().brokers().is_serving(id);
    wait_while(node, || founders.iter().any(is_missing), FOUNDERS_TIMEOUT).await;
    let missing = Vec::from_iter(founders.iter().filter(|id| is_missing(id)).map(BrokerId::as_str));
    if !missing.is_empty() {
        tracing::warn!(
            ?missing,
            "these servers of `clustering.raft.bootstrap.peers` have not joined yet: streams \
            that are created now get no replica on them"
        );
    }
}

/// Returns when a change of the metadata has ended the condition, or after `timeout`.
async fn wait_while(node: &Node, condition: impl Fn() -> bool, timeout: Duration) {
    let end = Instant::now() + timeout;
    let mut carried_out = node.member.agreement.carried_out();
    while condition() {
        match tokio::time::timeout_at(end, node.member.agreement.carried_out_after(carried_out)).await {
            Ok(Some(index)) => carried_out = index,
            Ok(None) | Err(_) => return,
        }
    }
}

/// Step 7. Activity is published before any other stream is created.
async fn keep_own_streams(node: &Arc<Node>, config: &BrokerConfig) {
    let namespace = &config.cluster.namespace;
    let timeout = config.cluster.session_timeout();
    if let Some(subject) = own_subject(namespace, "activity") {
        tokio::spawn(publish_activity(Arc::downgrade(node), config.activity, subject));
        if config.activity.is_some() {
            let is_recorded = |node: &Node| node.member.metadata.state().activity().is_some();
            let is_there = |node: &Node| is_recorded(node) && node.replicas.streams.get(ACTIVITY.name).is_some();
            wait_for_own_stream(node, is_there, timeout).await;
        }
    }
    if let Some(subject) = own_subject(namespace, "cursors").filter(|_| config.cursors.partitions > 0) {
        tokio::spawn(make_cursors_stream(Arc::downgrade(node), config.cursors, subject));
        wait_for_own_stream(node, |node| node.replicas.streams.get(CURSORS.name).is_some(), timeout).await;
    }
}

/// Whether this server has no vote yet and is going to get one.
fn is_to_vote(node: &Node) -> bool {
    let state = node.member.metadata.state();
    let has_no_vote = state.nodes().of_broker(&node.member.id).is_some_and(|(_, node)| !node.voter);
    has_no_vote && state.future_voters(node.balancing.voters).contains(&node.member.id)
}

/// Opens the partitions on this server, several streams at a time. Returns the index of the state they were opened
/// in.
async fn open_streams(node: &Arc<Node>, threads_max: usize) -> Result<LogIndex, StartError> {
    let AgreedStreams { index, streams, settings } = node.member.metadata.streams_and_settings();
    node.follow_defaults(settings);
    node.replicas.host.keep_journal_entries_of(|directory| directories::is_kept(directory, &streams, &node.member.id));
    // A simulation must not depend on the processors of its machine.
    let processors = std::thread::available_parallelism().ok().filter(|_| has_threads()).map_or(1, NonZero::get);
    let share = streams.len().div_ceil(processors.saturating_mul(2).min(threads_max).max(1)).max(1);
    let open = |some: &[Arc<Stream>]| {
        let (replicas, some) = (Arc::clone(&node.replicas), some.to_vec());
        spawn_blocking(move || some.iter().for_each(|stream| replicas.adopt(replicas.open_stream(stream, None))))
    };
    for opening in Vec::from_iter(streams.chunks(share).map(open)) {
        let unfinished = |error| StartError::Storage { reason: format!("opening partitions did not finish: {error}") };
        opening.await.map_err(unfinished)?;
    }
    Ok(index)
}

/// Runs blocking work on a thread for such work.
async fn on_a_thread<T: Send + 'static>(
    config: &BrokerConfig,
    work: impl FnOnce(&BrokerConfig) -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    let config = config.clone();
    let done = spawn_blocking(move || work(&config)).await;
    done.map_err(|error| StartError::Metadata { reason: error.to_string() })?
}

pub(crate) fn unusable(error: io::Error) -> StartError {
    StartError::Storage { reason: error.to_string() }
}

fn compute_pool() -> ComputePool {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    if has_threads() { ComputePool::new(processors) } else { ComputePool::without_threads() }
}
