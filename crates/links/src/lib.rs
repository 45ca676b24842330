//! Links between clusters. A link belongs to the cluster that stores: each partition's leader pulls from the leader in
//! the source. `docs/federation.md` is the manual.
//!
//! | module | job |
//! |---|---|
//! | `rules` | marks, gaps, credit, conflicts, positions, settings and roles; no I/O |
//! | `stored` | links and linked streams in the metadata |
//! | `local_log` | reads of a partition that is led here |
//! | `source` | what a server answers to the links of other clusters |
//! | [`port`], `remote`, `copy_call` | the way to another cluster, and the call that carries the batches |
//! | `fetcher` | one partition's copy of one other partition, on its leader |
//! | `controller` | the controller's part: new streams, settings, positions, switches and takeovers |
//! | `supervisor` | starts and ends feeds and stewards as the metadata changes |
//! | `commands`, `failover`, `strays`, `access` | what operators ask for |
//! | `local_status`, `status` | how the links are doing |

mod access;
mod commands;
mod controller;
mod copy_call;
mod failover;
mod fetcher;
mod local_log;
mod local_status;
pub mod port;
mod remote;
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

use liftbridge_broker::{Broker, LinkCalls, LinkService};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The most bytes of batches that a server has unpacked and not yet committed. A larger piece takes all of it.
const UNPACKED_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// The settings of a server's links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinksConfig {
    /// It has a folder for each link that needs certificates or a login.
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
    /// The calls that share [`LinksConfig::bytes_max`].
    call_count: Arc<AtomicUsize>,
    /// The feeds that share the memory for keys.
    index_count: AtomicUsize,
    unpacked: Semaphore,
}

impl Links {
    /// Links that answer, but copy nothing until they [run](Self::run). Without a `dialer` they use gRPC.
    pub fn new(broker: Broker, config: LinksConfig, dialer: Option<Arc<dyn port::Dialer>>) -> Arc<Self> {
        let (remotes, local_status, call_count, index_count) = Default::default();
        let unpacked = Semaphore::new(UNPACKED_BYTES_MAX as usize);
        let links = Arc::new(Self { broker, config, dialer, remotes, local_status, call_count, index_count, unpacked });
        links.local().serve(Arc::downgrade(&links) as Weak<dyn LinkService>);
        links
    }

    fn local(&self) -> LinkCalls<'_> {
        self.broker.links()
    }
}

impl std::fmt::Debug for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Links").field("config", &self.config).finish_non_exhaustive()
    }
}
