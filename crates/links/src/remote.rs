//! The way to another cluster. Certificates and logins are files on each server, and are read for each connection.
//! So the metadata has no secret, and no request names a path.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use liftbridge_broker::LinkRefusal;
use liftbridge_client::{Client, ClientBuilder, Credentials, Password, TlsOptions};
use liftbridge_proto::v1::{CopyWant, DescribeSourceRequest, LinkAddress, SourceDescription};
use liftbridge_types::{WrittenAddress, is_loopback};
use parking_lot::Mutex;

use crate::Links;
use crate::copy_call::{CopyCall, Slot};
use crate::port::{Dialer, GrpcSourceServer, ResponseFuture, SourceServer};
use crate::rules::credit::{CallLimits, WINDOW_BYTES_MAX};
use crate::state::{CopyStatus, State, waiting};
use crate::stored::Link;

/// How long a question may take. It shares a slow link with the batches.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// This server's connections to the source of one link. Its fetchers and its link controller share them.
#[derive(Debug)]
pub(crate) struct RemoteCluster {
    /// Empty before the first contact.
    pub(crate) cluster_id: String,
    address: LinkAddress,
    /// Where the link's certificates and login are. `None` without `links.directory`.
    folder: Option<PathBuf>,
    /// The credit that the calls of all links on this server divide among them.
    bytes_max: u64,
    /// The calls of all links, and of this one.
    all_calls: Arc<AtomicUsize>,
    own_calls: AtomicUsize,
    /// The `Copy` calls, by the address of the source's server.
    calls: Mutex<HashMap<String, CopyCall>>,
    /// The server for questions. After a failure it is the next one.
    server_index: AtomicUsize,
    client: Mutex<Option<Arc<dyn SourceServer>>>,
    /// `None` means gRPC.
    dialer: Option<Arc<dyn Dialer>>,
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
        RemoteCluster {
            cluster_id: link.stored.cluster_id.clone(),
            address: link.stored.address.clone().unwrap_or_default(),
            folder: self.config.directory.as_ref().map(|directory| directory.join(&link.name)),
            bytes_max: self.config.bytes_max,
            all_calls: Arc::clone(&self.call_count),
            own_calls: AtomicUsize::new(0),
            calls: Mutex::default(),
            server_index: AtomicUsize::new(0),
            client: Mutex::default(),
            dialer: self.dialer.clone(),
        }
    }
}

fn is_on_this_machine(address: &str) -> bool {
    WrittenAddress::parse(address).is_ok_and(|it| it.host.is_none_or(|host| is_loopback(&host)))
}

impl RemoteCluster {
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

    /// The text of a file in the link's folder. `None` if there is no such file or folder.
    fn file(&self, name: &str) -> Result<Option<String>, CopyStatus> {
        let Some(path) = self.folder.as_ref().map(|folder| folder.join(name)) else { return Ok(None) };
        match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            read => {
                // Some editors begin a file with a byte order mark.
                read.map(|text| Some(text.trim_start_matches('\u{feff}').to_owned())).map_err(|error| {
                    CopyStatus::refused(LinkRefusal::BadLinkFiles, format_args!("`{}`: {error}", path.display()))
                })
            }
        }
    }

    /// Prepares a client with the link's files. Unless the link has `--plaintext`, it uses TLS outside of loopback, and
    /// wherever it has certificates. A `login` goes before a `token`.
    pub(crate) fn builder(&self, address: &str) -> Result<ClientBuilder, CopyStatus> {
        let mut builder = Client::builder([address]);
        let authority = self.file("ca.pem")?;
        let identity = self.file("cert.pem")?.zip(self.file("key.pem")?);
        if self.address.is_plaintext {
            builder = builder.allow_plaintext_credentials();
        } else if authority.is_some() || identity.is_some() || !is_on_this_machine(address) {
            let mut tls = TlsOptions::default();
            if let Some(authority) = authority {
                tls = tls.ca_pem(authority);
            }
            if let Some((cert, key)) = identity {
                tls = tls.identity_pem(cert, key);
            }
            builder = builder.tls(tls);
        }

        let of_login = |text: String| {
            let (user, password) = text.trim_end_matches(['\r', '\n']).split_once(':')?;
            Credentials::password(user, &Password::new(password).ok()?).ok()
        };
        let credentials = match (self.file("login")?, self.file("token")?) {
            (Some(login), _) => of_login(login),
            (None, Some(token)) => Credentials::token(token.trim()).ok(),
            (None, None) => return Ok(builder),
        };
        let unusable = || {
            CopyStatus::refused(
                LinkRefusal::BadLinkFiles,
                "the link's file `login` must have USER:PASSWORD, or `token` a token",
            )
        };
        Ok(builder.credentials(credentials.ok_or_else(unusable)?))
    }

    pub(crate) fn dial(&self, address: &str) -> Result<Arc<dyn SourceServer>, CopyStatus> {
        if let Some(dialer) = &self.dialer {
            return Ok(dialer.dial(address));
        }
        let client = self.builder(address)?.for_link(u32::try_from(WINDOW_BYTES_MAX).unwrap_or(u32::MAX));
        Ok(Arc::new(GrpcSourceServer(client.map_err(|error| CopyStatus::refused(LinkRefusal::BadLinkFiles, error))?)))
    }

    /// Asks one server. After a failure, the next question goes to another one.
    pub(crate) async fn ask<T>(
        &self,
        call: impl FnOnce(&dyn SourceServer) -> ResponseFuture<T>,
    ) -> Result<T, CopyStatus> {
        let known = self.client.lock().clone();
        let asking = async {
            let client = known.map_or_else(|| self.dial(&self.current_server()), Ok)?;
            let answer = tokio::time::timeout(REQUEST_TIMEOUT, call(&*client)).await;
            Ok::<_, CopyStatus>((client, answer.map_err(|_| waiting("the source does not answer in time"))??))
        };
        match asking.await {
            Ok((client, answer)) => {
                *self.client.lock() = Some(client);
                Ok(answer)
            }
            Err(status) => {
                self.server_index.fetch_add(1, Ordering::Relaxed);
                *self.client.lock() = None;
                Err(status)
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
                Err(status) if status.state == State::Waiting => failure = status,
                Err(status) => return Err(status),
            }
        }
        Err(failure)
    }

    /// Asks the server at `address` for a partition, on the one call that this server has to it.
    pub(crate) fn want(self: &Arc<Self>, address: &str, want: CopyWant) -> Slot {
        let mut calls = self.calls.lock();
        calls.retain(|_, call| !call.is_over());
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
