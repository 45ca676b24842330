//! Links between clusters. A link belongs to the cluster that stores: each partition's leader pulls from the leader in
//! the source. `docs/federation.md` is the manual.
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | source | the cluster, or its stream, from which a link copies |
//! | mirror | a read-only copy with the source's offsets |
//! | merge | a writable stream that also gets the messages published in a source, at new offsets |
//! | identity | the time at which a stream was created. Mirrors inherit it, so it names the stream in all clusters |
//! | switch | a planned exchange of roles between a mirror and its source. Nothing is lost |
//! | takeover | a mirror becomes writable without the consent of its source |
//! | handover | a switch or a takeover that is under way |
//! | application | streams that queues, transactions or schemas tie together. A failover takes all of them |
//! | output | a stream that a transaction has written to, seen from a position that it has committed |
//! | promote, demote | to make a mirror writable, and to make a writable stream a mirror |
//! | generation | a number that each handover raises. It tells a new request from a late one |
//! | competing source | a former source that has not confirmed a takeover, and may still take writes |
//! | rejoin | a stream becomes a mirror of the cluster that has taken it over |
//! | gap | the offsets that a takeover skips, because the former source may have used them |
//! | stray | a message of the former source that the mirror lacked at a takeover |
//! | mark | the offset, time and checksum of one message. |
//! | parted | two logs have different histories from some offset on. Their marks or their gaps show it |
//! | fork | the offset at which two logs part. A `Divergence` describes what this log has from there on |
//! | want | the request for one partition in a `Copy` call |
//! | slot | the number of a want within its call |
//! | piece | one answer to a want, with batches |
//! | backlog | what a partition of a source has beyond its copy |
//! | credit | the bytes that the source may still send in a call. The receiver grants them |
//! | origin | names the writable stream in which a merged message was published. See `rules::origins` |
//! | recovery | a merge also takes the source's messages of origins that are gone |
//! | local write | a record here that has the same key as a merged one |
//! | incarnation | a merge's run between two partings of its source. Each has its own producer id |
//!
//! The protobuf messages have names of their own:
//!
//! | name | meaning |
//! |---|---|
//! | `mirrored` | the source of a mirror. `None` in a writable stream |
//! | `rival` | the competing source |
//! | `rival_in` | the generation of the takeover that the competing source has not confirmed |
//! | `demoted_in` | the generation of the switch that has demoted this stream |
//! | `ready_in` | the generation of the handover for which a partition has done its part |
//! | `gap_of` | the generation of the takeover that has made a partition's newest gap |
//! | `needs_link` | the `DemoteRequest` is for a switch |
//! | `opens` | the `DemoteRequest` gives a switch up, so the source becomes writable again |
//! | `skips_ids` | the schema registry was taken over, and has yet to skip the ids that its source may have used |
//! | `stops_at_gap` | the copy stops at offsets that the source has *lost*. This is not the gap of a takeover |
//! | `objection` | the name of the state that waits for `links accept` |
//! | `StoredFeed` | the progress of a fetcher |
//!
//! # The way of one copied batch
//!
//! 1. A `fetcher` runs on the partition's leader. It asks for what follows its log, and sends its last mark.
//! 2. The request passes [`port`]: by gRPC in a server, and in memory in the simulator.
//! 3. `source::copying` in the other cluster compares the mark, and sends batches as far as its credit reaches.
//! 4. The fetcher verifies them, and appends them through the broker's `inflows`, as restores and imports do. The
//!    partition refuses a merged batch if a publisher has written one of its keys meanwhile.
//!
//! # Which cluster may write
//!
//! Begin at `rules::roles`, which has the steps of a switch, a takeover and a rejoin for one stream.
//! `rules::switches` keeps the streams of a switch together. The folder `rules/scripts` has examples of both.
//!
//! # Modules
//!
//! | module | job |
//! |---|---|
//! | `rules` | marks, gaps, credit, conflicts, positions, settings and roles; no I/O |
//! | `stored` | links and linked streams in the metadata |
//! | `first_stream` | the stream whose topic id all its mirrors show to Kafka's clients |
//! | `local_log` | reads of a partition that is led here |
//! | `source` | what a server answers to the links of other clusters |
//! | [`port`], `remote`, `copy_call` | the way to another cluster, and the call that carries the batches |
//! | `fetcher` | one partition's copy of one other partition, on its leader |
//! | `controller` | the controller's part: new streams, settings, positions, switches and takeovers |
//! | `encryption`, `deletes` | how a copy follows its source's encryption, and the deletions of its clients |
//! | `supervisor` | starts and ends fetchers and link controllers as the metadata changes |
//! | `commands`, `patterns`, `failover`, `rejoin`, `accept`, `reset`, `strays`, `access` | what operators ask for |
//! | `state`, `local_status`, `status` | how the links are doing |
//! | `check` | whether a failover would work now, for `links check` and for its metric |
//! | `facts` | what operators are told, as sentences and as fields |

mod accept;
mod access;
mod check;
mod commands;
mod concurrently;
mod controller;
mod copy_call;
mod deletes;
mod encryption;
mod facts;
mod failover;
mod fetcher;
mod first_stream;
mod group_names;
mod local_log;
mod local_status;
mod losses;
mod merge_history;
mod patterns;
pub mod port;
mod registry_kind;
mod rejoin;
mod remote;
mod reset;
mod restoring;
mod rules;
mod source;
mod state;
mod status;
mod stored;
mod strays;
mod supervisor;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};

use liftbridge_broker::{Broker, FailoverReadiness, LinkCalls, LinkService};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The most bytes of batches that a server has unpacked and not yet committed. A larger piece takes all of it.
const UNPACKED_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// The settings of a server's links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinksConfig {
    /// The directory with one subdirectory for each link that needs certificates or a login.
    pub directory: Option<PathBuf>,
    /// The most bytes that may be on their way to this server.
    pub bytes_max: u64,
    /// The memory for the keys of all merges.
    pub keys_bytes_max: usize,
    /// The largest message that this cluster stores.
    pub message_bytes_max: usize,
}

impl Default for LinksConfig {
    fn default() -> Self {
        Self {
            directory: None,
            bytes_max: 256 * 1024 * 1024,
            keys_bytes_max: 64 * 1024 * 1024,
            message_bytes_max: 1024 * 1024,
        }
    }
}

/// The links on one server.
pub struct Links {
    broker: Broker,
    config: LinksConfig,
    dialer: Option<Arc<dyn port::Dialer>>,
    remotes: Mutex<BTreeMap<String, Arc<remote::RemoteCluster>>>,
    local_status: Mutex<local_status::LocalStatus>,
    /// What the last check for the metric has found. Only the controller has it.
    readiness: Mutex<Vec<FailoverReadiness>>,
    /// The calls that share [`LinksConfig::bytes_max`].
    call_count: Arc<AtomicUsize>,
    /// The fetchers that share the memory for keys.
    index_count: AtomicUsize,
    /// One permit for each byte of [`UNPACKED_BYTES_MAX`].
    unpacked: Semaphore,
}

impl Links {
    /// Links that answer, but copy nothing until they [run](Self::run). Without a `dialer` they use gRPC.
    pub fn new(broker: Broker, config: LinksConfig, dialer: Option<Arc<dyn port::Dialer>>) -> Arc<Self> {
        let links = Arc::new(Self {
            broker,
            config,
            dialer,
            remotes: Mutex::default(),
            local_status: Mutex::default(),
            readiness: Mutex::default(),
            call_count: Arc::default(),
            index_count: AtomicUsize::new(0),
            unpacked: Semaphore::new(UNPACKED_BYTES_MAX as usize),
        });
        links.local().serve(Arc::downgrade(&links) as Weak<dyn LinkService>);
        links
    }

    /// The broker of this server, as opposed to a remote cluster.
    fn local(&self) -> LinkCalls<'_> {
        self.broker.links()
    }
}

impl std::fmt::Debug for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Links").field("config", &self.config).finish_non_exhaustive()
    }
}
