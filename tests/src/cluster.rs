//! Several real servers that form a cluster. They find each other through the first one, and keep their addresses
//! when they restart.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::api::{Client, connect, metadata, wire};
use crate::damage;
use crate::server::{Options, Refusal, Server, command, next_check, within};

/// Ports that the system gives to no socket by itself.
const LASTING_PORTS: Range<u32> = 20_000..32_000;

/// A free address that no other test takes while its server restarts.
pub fn lasting_address() -> SocketAddr {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    // Test programs that run side by side begin at different ports.
    let first = std::process::id().wrapping_mul(997);
    let try_next = |_| {
        let number = first.wrapping_add(TAKEN.fetch_add(1, Ordering::Relaxed));
        let port = u16::try_from(LASTING_PORTS.start + number % (LASTING_PORTS.end - LASTING_PORTS.start)).ok()?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        TcpListener::bind(address).is_ok().then_some(address)
    };
    LASTING_PORTS.into_iter().find_map(try_next).expect("a free port")
}

/// One server of a cluster, running or stopped.
#[derive(Debug)]
pub struct Member {
    /// Its id.
    pub id: String,
    data: PathBuf,
    options: Options,
    server: Option<Server>,
    /// The address at which the other servers reach it. It is chosen at the first start.
    peer: SocketAddr,
}

/// A cluster of servers that keep their data in one temporary directory.
#[derive(Debug)]
pub struct Cluster {
    /// The servers. The first one founded the cluster.
    pub members: Vec<Member>,
    directory: TempDir,
}

impl Cluster {
    /// Starts a cluster of `count` servers. Each gets these options in addition to its own.
    pub async fn start(count: usize, options: &Options) -> Self {
        let directory = TempDir::new().expect("a temporary directory");
        let mut members = vec![Member::start(&directory, 0, options, None).await];
        let seed = members[0].peer;
        let mut joining = JoinSet::new();
        for number in 1..count {
            let (data, options) = (directory.path().to_owned(), options.clone());
            joining.spawn(async move { Member::start_in(data, number, &options, Some(seed)).await });
        }
        members.extend(joining.join_all().await);
        members.sort_by(|a, b| a.id.cmp(&b.id));
        Self { members, directory }
    }

    /// Starts one more server, which joins through the founder.
    pub async fn grow(&mut self, options: &Options) {
        let (number, seed) = (self.members.len(), self.members[0].peer);
        self.members.push(Member::start(&self.directory, number, options, Some(seed)).await);
    }

    /// The server with this id.
    pub fn member(&mut self, id: &str) -> &mut Member {
        self.members.iter_mut().find(|member| member.id == id).expect("a member of this id")
    }

    /// Starts all stopped servers at the same time.
    pub async fn restart_all(&mut self) {
        self.restart_all_behind(None).await;
    }

    /// Starts all stopped servers, but the others only after this one can be reached. It cannot serve before they
    /// are there.
    pub async fn restart_all_after(&mut self, first: &str) {
        let first = self.member(first).peer;
        self.restart_all_behind(Some(first)).await;
    }

    async fn restart_all_behind(&mut self, first: Option<SocketAddr>) {
        let mut starting = JoinSet::new();
        let (running, stopped): (Vec<Member>, Vec<Member>) =
            self.members.drain(..).partition(|member| member.server.is_some());
        for mut member in stopped {
            starting.spawn(async move {
                if let Some(first) = first.filter(|first| *first != member.peer) {
                    within("the first server to listen", listening(first)).await;
                }
                member.restart().await;
                member
            });
        }
        self.members = running;
        self.members.extend(starting.join_all().await);
        self.members.sort_by(|a, b| a.id.cmp(&b.id));
    }

    /// Moves the listener for other servers to another address of this machine, for all servers. They use it from
    /// their next start on, and ask the founder there. The founder itself asks no other server.
    pub fn move_all(&mut self) {
        for member in &mut self.members {
            assert!(member.server.is_none(), "a running server stays where it is");
            let moved = |address: &str| address.replace("127.0.0.1:", "127.0.1.1:");
            let arguments = &mut member.options.arguments;
            for name in ["--cluster-listen", "--join"] {
                if let Some(at) = arguments.iter().position(|argument| argument == name) {
                    arguments[at + 1] = moved(&arguments[at + 1]);
                }
            }
        }
    }

    /// Any running server but the one with this id.
    pub fn other_than(&self, id: &str) -> &Server {
        let other = self.members.iter().filter(|member| member.id != id).find_map(|member| member.server.as_ref());
        other.expect("another server runs")
    }

    /// Asks the server `asked` until the partition is as `wanted` and its leader knows that it leads. Returns the
    /// partition as it is then.
    pub async fn until(
        &self,
        what: &str,
        asked: &str,
        stream: &str,
        wanted: impl Fn(&wire::PartitionMetadata) -> bool,
    ) -> wire::PartitionMetadata {
        let server = self.members.iter().find(|member| member.id == asked).expect("a member of this id").running();
        let mut client = connect(server).await;
        within(what, async {
            loop {
                if let Some(partition) = partition(&mut client, stream).await.filter(|partition| wanted(partition))
                    && self.is_led(stream, &partition).await
                {
                    return partition;
                }
                next_check().await;
            }
        })
        .await
    }

    /// Whether the leader knows that it leads. `true` if the leader is not running.
    async fn is_led(&self, stream: &str, partition: &wire::PartitionMetadata) -> bool {
        let leader = self.members.iter().find(|member| member.id == partition.leader);
        let Some(server) = leader.and_then(|member| member.server.as_ref()) else { return true };
        let request = wire::FetchPartitionMetadataRequest { stream: stream.to_owned(), partition: partition.id };
        connect(server).await.fetch_partition_metadata(request).await.is_ok()
    }
}

async fn listening(peer: SocketAddr) {
    while TcpStream::connect(peer).await.is_err() {
        next_check().await;
    }
}

/// A server's metadata about partition 0 of a stream.
async fn partition(client: &mut Client, name: &str) -> Option<wire::PartitionMetadata> {
    let told = metadata(client).await.ok()?;
    let stream = told.stream_metadata.into_iter().find(|stream| stream.name == name)?;
    stream.partitions.into_values().find(|partition| partition.id == 0)
}

impl Member {
    async fn start(directory: &TempDir, number: usize, options: &Options, seed: Option<SocketAddr>) -> Self {
        Self::start_in(directory.path().to_owned(), number, options, seed).await
    }

    async fn start_in(directory: PathBuf, number: usize, options: &Options, seed: Option<SocketAddr>) -> Self {
        let id = format!("node-{number}");
        let mut options = options.clone().with_argument("--id").with_argument(&id);
        options = match seed {
            Some(seed) => options.with_argument("--join").with_argument(seed.to_string()),
            None => options.with_argument("--raft-bootstrap-seed"),
        };
        let data = directory.join(&id);
        let peer = lasting_address();
        let options = options.with_argument("--cluster-listen").with_argument(peer.to_string());
        let server = Server::start_with(&data, &options).await;
        Self { id, data, options, server: Some(server), peer }
    }

    /// The running server.
    pub fn running(&self) -> &Server {
        self.server.as_ref().expect("it runs")
    }

    /// Kills the server, as `kill -9` does.
    pub async fn kill(&mut self) {
        self.server.take().expect("it runs").kill().await;
    }

    /// Kills the server as if its machine had lost power. Its files are complete, but the server cannot know that.
    pub async fn lose_power(&mut self) {
        self.kill().await;
        let note = self.data.join("running");
        assert!(note.exists(), "a server that syncs everything loses nothing");
        damage::replace(&note, b"another boot, unsynced\n");
    }

    /// Stops the server cleanly.
    pub async fn stop(&mut self) {
        self.server.take().expect("it runs").stop().await;
    }

    /// Starts the server again as if it had lost its disk. Returns an error if it exits instead of serving.
    pub async fn restart_without_data(&mut self) -> Result<(), Refusal> {
        if self.data.exists() {
            std::fs::remove_dir_all(&self.data).expect("a stopped server's data can be removed");
        }
        self.server = Some(Server::try_start(&self.data, &self.options).await?);
        Ok(())
    }

    /// Removes the files of all its partitions, and no other files. The server must be stopped.
    pub fn lose_partitions(&self) {
        assert!(self.server.is_none(), "a running server's files are its own");
        std::fs::remove_dir_all(self.data.join("streams")).expect("partitions' files can be removed");
    }

    /// Starts the server again while too few of the others run. Returns when it reports that it waits for them.
    pub async fn restart_alone(&mut self) {
        let started = Server::spawn_until(&mut command(&self.data, &self.options), "waiting").await;
        self.server = Some(started.expect("a server that waits"));
    }

    /// Starts the server again, with the configuration file of these options.
    pub async fn restart_with_config(&mut self, options: &Options) {
        self.options.config.clone_from(&options.config);
        self.restart().await;
    }

    /// Starts the server again, at the same address.
    pub async fn restart(&mut self) {
        self.server = Some(Server::start_with(&self.data, &self.options).await);
    }
}
