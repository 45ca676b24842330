//! The way to another cluster. Certificates and logins are files on each server, so the metadata has no secret, and
//! no request names a path.
//!
//! Questions always use the present files. A `Copy` call keeps its login until that ends, or until the source has
//! accepted newer files. So it does not matter which of the two clusters gets a new password first.

mod files;
mod surveys;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use liftbridge_broker::LinkRefusal;
use liftbridge_client::{Client, ClientBuilder};
use liftbridge_proto::v1::{CopyWant, DescribeSourceRequest, LinkAddress, SourceDescription};
use liftbridge_types::{WrittenAddress, is_loopback};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

pub(crate) use self::files::FilesVersion;
use self::files::{LinkFolder, unusable};
use self::surveys::NextSurvey;
use crate::copy_call::{CopyCall, Slot};
use crate::port::{Dialer, GrpcSourceServer, ResponseFuture, SourceServer};
use crate::rules::credit::{CallLimits, WINDOW_BYTES_MAX};
use crate::state::{CopyStatus, State, waiting};
use crate::stored::Link;
use crate::{Links, LinksConfig};

/// How long a question may take. It shares a slow link with the batches.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a server is not shown the same files again after it has refused them.
const LOGIN_PAUSE: Duration = Duration::from_secs(3);
/// How often a `Copy` call looks for new files.
const FILES_INTERVAL: Duration = Duration::from_secs(1);

/// This server's connections to the source of one link. Its fetchers and its link controller share them.
#[derive(Debug)]
pub(crate) struct RemoteCluster {
    /// Empty before the first contact.
    pub(crate) cluster_id: String,
    /// The id of this cluster.
    pub(crate) own_cluster_id: String,
    address: LinkAddress,
    folder: LinkFolder,
    /// The recent ones, by the address of the source's server.
    failed_logins: Mutex<HashMap<String, FailedLogin>>,
    /// The newest files with which a question was answered. `None` after a failed login.
    accepted: watch::Sender<Option<FilesVersion>>,
    /// The credit that the calls of all links on this server divide among them.
    bytes_max: u64,
    /// The calls of all links, and of this one.
    all_calls: Arc<AtomicUsize>,
    own_calls: AtomicUsize,
    /// The `Copy` calls, by the address of the source's server.
    calls: Mutex<HashMap<String, CopyCall>>,
    /// The server for questions. After a failure it is the next one.
    server_index: AtomicUsize,
    connection: Mutex<Option<Arc<Connection>>>,
    next_survey: Mutex<NextSurvey>,
    /// `None` means gRPC.
    dialer: Option<Arc<dyn Dialer>>,
}

/// One server of the source, and the files with which it was dialed.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) server: Arc<dyn SourceServer>,
    address: String,
    files: FilesVersion,
}

/// A refused password or token, or a certificate that one side does not accept.
#[derive(Debug)]
struct FailedLogin {
    files: FilesVersion,
    at: Instant,
    status: CopyStatus,
}

impl Links {
    /// The same one for as long as the link's address stays.
    pub(crate) fn remote(&self, link: &Link) -> Arc<RemoteCluster> {
        let mut remotes = self.remotes.lock();
        let is_current = |known: &&Arc<RemoteCluster>| {
            Some(&known.address) == link.stored.address.as_ref() && known.cluster_id == link.stored.cluster_id
        };
        let remote =
            remotes.get(&link.name).filter(is_current).cloned().unwrap_or_else(|| Arc::new(self.new_remote(link)));
        remotes.insert(link.name.clone(), Arc::clone(&remote));
        remote
    }

    pub(crate) fn new_remote(&self, link: &Link) -> RemoteCluster {
        let remote = RemoteCluster::new(link, &self.config, Arc::clone(&self.call_count), self.dialer.clone());
        RemoteCluster { own_cluster_id: self.broker.cluster_id(), ..remote }
    }
}

fn is_on_this_machine(address: &str) -> bool {
    WrittenAddress::parse(address).is_ok_and(|it| it.host.is_none_or(|host| is_loopback(&host)))
}

/// Whether the failure is about the request. Another server, or another connection, would say the same.
fn is_ordinary_refusal(failure: &Status) -> bool {
    matches!(failure.code(), Code::PermissionDenied | Code::FailedPrecondition | Code::InvalidArgument)
        || failure.metadata().get(liftbridge_proto::REASON).is_some_and(|reason| reason == "stale")
}

impl RemoteCluster {
    fn new(link: &Link, config: &LinksConfig, all_calls: Arc<AtomicUsize>, dialer: Option<Arc<dyn Dialer>>) -> Self {
        Self {
            cluster_id: link.stored.cluster_id.clone(),
            own_cluster_id: String::new(),
            address: link.stored.address.clone().unwrap_or_default(),
            folder: LinkFolder::new(config.directory.as_ref().map(|directory| directory.join(&link.name))),
            failed_logins: Mutex::default(),
            accepted: watch::Sender::new(None),
            bytes_max: config.bytes_max,
            all_calls,
            own_calls: AtomicUsize::new(0),
            calls: Mutex::default(),
            server_index: AtomicUsize::new(0),
            connection: Mutex::default(),
            next_survey: Mutex::default(),
            dialer,
        }
    }

    /// One of the link's servers. Each `server_index` gives the next one.
    pub(crate) fn server(&self, server_index: usize) -> String {
        let servers = &self.address.servers;
        servers.get(server_index.checked_rem(servers.len()).unwrap_or_default()).cloned().unwrap_or_default()
    }

    /// The server that has answered the last question.
    pub(crate) fn current_server(&self) -> String {
        self.server(self.server_index.load(Ordering::Relaxed))
    }

    /// The address of a server of the source. A `--route` goes before the one that it advertises.
    pub(crate) fn route(&self, server: &str, advertised: String) -> String {
        self.address.routes.get(server).cloned().unwrap_or(advertised)
    }

    /// Prepares a client with the link's files. Unless the link has `--plaintext`, it uses TLS outside of loopback, and
    /// wherever it has certificates.
    pub(crate) fn builder(&self, address: &str) -> Result<ClientBuilder, CopyStatus> {
        let files = self.folder.read().files?;
        let mut builder = Client::builder([address]);
        let tls = files.tls();
        if self.address.is_plaintext {
            builder = builder.allow_plaintext_credentials();
        } else if tls.is_some() || !is_on_this_machine(address) {
            builder = builder.tls(tls.unwrap_or_default());
        }
        if let Some(credentials) = files.credentials()? {
            builder = builder.credentials(credentials);
        }
        Ok(builder)
    }

    pub(crate) fn files_version(&self) -> FilesVersion {
        self.folder.read().version
    }

    /// Nothing is sent before the first call. It fails at once if the server has just refused the same files.
    pub(crate) fn dial(&self, address: &str) -> Result<Connection, CopyStatus> {
        let files = self.files_version();
        let mut failed_logins = self.failed_logins.lock();
        failed_logins.retain(|_, failed| failed.files == files && failed.at.elapsed() < LOGIN_PAUSE);
        if let Some(failed) = failed_logins.get(address) {
            return Err(failed.status.clone());
        }
        drop(failed_logins);

        let server: Arc<dyn SourceServer> = if let Some(dialer) = &self.dialer {
            dialer.dial(address)
        } else {
            let window_bytes = u32::try_from(WINDOW_BYTES_MAX).unwrap_or(u32::MAX);
            Arc::new(GrpcSourceServer(self.builder(address)?.for_link(window_bytes).map_err(unusable)?))
        };
        Ok(Connection { server, address: address.to_owned(), files })
    }

    /// Explains why a call has failed, and remembers it if the login or a certificate was the cause.
    pub(crate) fn on_failure(&self, connection: &Connection, failure: Status) -> CopyStatus {
        let is_unauthenticated = failure.code() == Code::Unauthenticated;
        let mut status = CopyStatus::from(failure);
        if is_unauthenticated && self.folder.read().files.is_ok_and(|files| files.has_blank_after_password()) {
            status
                .detail
                .push_str(". The line in the link's file `login` ends in a blank, which counts as a character");
        }
        if is_unauthenticated || status.refusal == LinkRefusal::BadLinkFiles {
            let failed = FailedLogin { files: connection.files, at: Instant::now(), status: status.clone() };
            self.failed_logins.lock().insert(connection.address.clone(), failed);
            // The fetchers wait for a success, so this change wakes none.
            self.accepted.send_if_modified(|accepted| {
                accepted.take_if(|version| *version <= connection.files);
                false
            });
        }
        status
    }

    /// Ends when the source accepts new files, or the old ones after a failed login. It counts from this call on.
    pub(crate) fn next_login(&self) -> impl Future<Output = ()> + use<> {
        let mut accepted = self.accepted.subscribe();
        async move {
            let _ = accepted.changed().await;
        }
    }

    fn is_outdated(&self, files: FilesVersion) -> bool {
        *self.accepted.borrow() > Some(files)
    }

    /// Ends when the source has accepted newer files than these.
    pub(crate) async fn until_outdated(&self, files: FilesVersion) {
        while !self.is_outdated(files) {
            sleep(FILES_INTERVAL).await;
            if self.files_version() != files {
                let _ = self.describe(DescribeSourceRequest::default()).await;
            }
        }
    }

    /// The connection that all questions share.
    fn connection(&self) -> Result<Arc<Connection>, CopyStatus> {
        let files = self.files_version();
        let mut shared = self.connection.lock();
        if let Some(known) = shared.as_ref().filter(|known| known.files >= files) {
            return Ok(Arc::clone(known));
        }
        let dialed = self.dial(&self.current_server());
        if dialed.is_err() {
            self.server_index.fetch_add(1, Ordering::Relaxed);
        }
        Ok(Arc::clone(shared.insert(Arc::new(dialed?))))
    }

    /// Goes on to the next server. Questions that fail together do that only once.
    fn leave(&self, failed: &Arc<Connection>) {
        let mut shared = self.connection.lock();
        if shared.take_if(|known| Arc::ptr_eq(known, failed)).is_some() {
            self.server_index.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Asks one server. If that one fails, the next question goes to another one.
    pub(crate) async fn ask<T>(
        &self,
        call: impl FnOnce(&dyn SourceServer) -> ResponseFuture<T>,
    ) -> Result<T, CopyStatus> {
        let connection = self.connection()?;
        match timeout(REQUEST_TIMEOUT, call(&*connection.server)).await {
            Ok(Ok(answer)) => {
                if *self.accepted.borrow() < Some(connection.files) {
                    self.accepted.send_replace(Some(connection.files));
                }
                Ok(answer)
            }
            Ok(Err(failure)) if is_ordinary_refusal(&failure) => Err(failure.into()),
            Ok(Err(failure)) => {
                self.leave(&connection);
                Err(self.on_failure(&connection, failure))
            }
            Err(_) => {
                self.leave(&connection);
                Err(waiting("the source does not answer in time"))
            }
        }
    }

    /// Asks one server after the other, until one answers.
    pub(crate) async fn describe(&self, request: DescribeSourceRequest) -> Result<SourceDescription, CopyStatus> {
        let mut failure = waiting("the link has no servers");
        for _ in &self.address.servers {
            let request = request.clone();
            match self.ask(|it| it.describe(request)).await {
                Ok(found) if found.cluster_id == self.cluster_id || self.cluster_id.is_empty() => return Ok(found),
                Ok(found) => return Err(wrong_cluster(&found.cluster_id)),
                // Each server has its own certificate.
                Err(status) if status.state == State::Waiting || status.refusal == LinkRefusal::BadLinkFiles => {
                    if status.state >= failure.state {
                        failure = status;
                    }
                }
                Err(status) => return Err(status),
            }
        }
        Err(failure)
    }

    /// Asks the server at `address` for a partition, on the one call that this server has to it.
    pub(crate) fn want(self: &Arc<Self>, address: &str, want: CopyWant) -> Slot {
        let mut calls = self.calls.lock();
        calls.retain(|_, call| !call.is_over() && !self.is_outdated(call.files));
        calls.entry(address.to_owned()).or_insert_with(|| CopyCall::begin(self, address)).want(want)
    }

    /// Whether batches from this server travel compressed. On one machine, that costs more than it saves.
    pub(crate) fn compresses_from(&self, address: &str) -> bool {
        !is_on_this_machine(address) || !self.address.routes.is_empty()
    }

    pub(crate) fn on_call_begun(&self) {
        self.all_calls.fetch_add(1, Ordering::Relaxed);
        self.own_calls.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn on_call_ended(&self) {
        self.all_calls.fetch_sub(1, Ordering::Relaxed);
        self.own_calls.fetch_sub(1, Ordering::Relaxed);
    }

    /// One call's equal part of the server's credit and of the link's rate.
    pub(crate) fn call_limits(&self) -> CallLimits {
        let all = self.all_calls.load(Ordering::Relaxed).max(1) as u64;
        let own = self.own_calls.load(Ordering::Relaxed).max(1) as u64;
        CallLimits { window_bytes: self.bytes_max / all, bytes_per_second: self.address.bytes_per_second.div_ceil(own) }
    }
}

pub(crate) fn wrong_cluster(id: &str) -> CopyStatus {
    CopyStatus::refused(
        LinkRefusal::WrongCluster,
        format_args!("another cluster ({id:.64}) has the link's address now: remove the link, and add it anew"),
    )
}
