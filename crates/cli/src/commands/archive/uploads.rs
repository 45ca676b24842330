//! What the servers say about their uploads. Each knows only the partitions that it leads.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_client::archive::ArchiveStatus;
use liftbridge_client::{Client, ClusterStatus, Member, MemberState};
use liftbridge_types::readable_size;
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{printable, table};

/// A server that hangs must not delay the commands that operators use to find it.
const TIMEOUT: Duration = Duration::from_secs(2);
const LAGGING_MAX: usize = 10;

#[derive(Debug, Default, Serialize)]
pub(in crate::commands) struct Uploads {
    servers: Vec<ServerView>,
    lagging: Vec<LaggingView>,
}

#[derive(Debug, Serialize)]
struct ServerView {
    id: String,
    url: Option<String>,
    stored_bytes: u64,
    lag_bytes: u64,
    lag_seconds: u64,
    troubles: Vec<String>,
}

#[derive(Debug, Serialize)]
struct LaggingView {
    stream: String,
    partition: u32,
    lag_bytes: u64,
}

impl Uploads {
    /// Leaves out the servers that do not answer, or do not know the call.
    pub(in crate::commands) async fn ask(client: &Client, status: &ClusterStatus) -> Self {
        let ask = async |member: &Member| {
            let answer = tokio::time::timeout(TIMEOUT, client.server(member).archive_status(false)).await;
            Some((member.id.clone(), answer.ok()?.ok()?))
        };
        Self::of(join_all(running(status).map(ask)).await.into_iter().flatten())
    }

    pub(super) async fn ask_in_detail(client: &Client, status: &ClusterStatus) -> Result<Self, Failure> {
        let ask =
            async |member: &Member| client.server(member).archive_status(true).await.map(|it| (member.id.clone(), it));
        Ok(Self::of(join_all(running(status).map(ask)).await.into_iter().collect::<Result<Vec<_>, _>>()?))
    }

    fn of(answers: impl IntoIterator<Item = (String, ArchiveStatus)>) -> Self {
        let mut uploads = Self::default();
        for (id, ArchiveStatus { url, troubles, stored_bytes, lag_bytes, lag_seconds, lagging }) in answers {
            uploads.servers.push(ServerView { id, url, stored_bytes, lag_bytes, lag_seconds, troubles });
            let lagging = lagging.into_iter();
            uploads.lagging.extend(lagging.map(|it| LaggingView {
                stream: it.stream,
                partition: it.partition,
                lag_bytes: it.bytes,
            }));
        }
        uploads.lagging.sort_by_key(|it| Reverse(it.lag_bytes));
        uploads.lagging.truncate(LAGGING_MAX);
        uploads
    }

    /// Each trouble once, with the servers that have it.
    pub(in crate::commands) fn troubles(&self) -> Vec<String> {
        let mut servers = BTreeMap::<&str, Vec<&str>>::new();
        for server in &self.servers {
            server.troubles.iter().for_each(|trouble| servers.entry(trouble).or_default().push(&server.id));
        }
        servers
            .iter()
            .map(|(trouble, ids)| format!("the archive, at `{}`: {}", ids.join("`, `"), printable(trouble)))
            .collect()
    }

    /// One line. `None` if no server has a store.
    pub(in crate::commands) fn summary(&self) -> Option<String> {
        let url = printable(self.servers.iter().find_map(|server| server.url.as_deref())?);
        let total = |bytes: fn(&ServerView) -> u64| readable_size(self.servers.iter().map(bytes).sum());
        let state = if self.troubles().is_empty() { "" } else { "; in trouble: see `cluster health`" };
        Some(format!(
            "{url}, {} stored, {} not uploaded yet{state}",
            total(|it| it.stored_bytes),
            total(|it| it.lag_bytes)
        ))
    }

    pub(super) fn text(&self) -> String {
        let Some(summary) = self.summary() else {
            return "no server has a store: see `storage.tiered.remote.type`".to_owned();
        };
        let server = |it: &ServerView| {
            vec![
                it.id.clone(),
                readable_size(it.stored_bytes),
                readable_size(it.lag_bytes),
                format!("{} s", it.lag_seconds),
            ]
        };
        let mut parts = vec![summary, table(&["SERVER", "STORED", "LAG", "OLDEST"], self.servers.iter().map(server))];
        if !self.lagging.is_empty() {
            let partition =
                |it: &LaggingView| vec![it.stream.clone(), it.partition.to_string(), readable_size(it.lag_bytes)];
            parts.push(table(&["STREAM", "PARTITION", "LAG"], self.lagging.iter().map(partition)));
        }
        parts.extend(self.troubles());
        parts.join("\n\n")
    }
}

fn running(status: &ClusterStatus) -> impl Iterator<Item = &Member> {
    status.members.iter().filter(|member| member.state != MemberState::Fenced)
}
