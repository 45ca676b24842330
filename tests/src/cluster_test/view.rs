//! A server's view of the partitions. Each question has a short time limit, because the server may have a fault.

use std::net::SocketAddr;
use std::time::Duration;

use tonic::transport::Endpoint;

use crate::api::{Client, wire};

/// How long a server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// A partition as one server reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartitionView {
    pub(super) leader: Option<String>,
    pub(super) replicas: Vec<String>,
    pub(super) in_sync: Vec<String>,
    /// The end of the committed records in this server's own copy.
    pub(super) committed_end: u64,
}

/// A client of a server. It connects with the first call.
pub(super) fn client(address: SocketAddr) -> Client {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address is a URI");
    Client::new(endpoint.connect_timeout(ANSWER_MAX).connect_lazy())
}

/// The partitions of a stream, by number, as the server at `address` reports them. `None` if it does not answer in
/// time.
pub(super) async fn view(address: SocketAddr, stream: &str) -> Option<Vec<PartitionView>> {
    let request = wire::FetchMetadataRequest { streams: vec![stream.to_owned()], ..Default::default() };
    let mut client = client(address);
    let answer = tokio::time::timeout(ANSWER_MAX, client.fetch_metadata(request)).await.ok()?.ok()?;
    let stream = answer.into_inner().stream_metadata.into_iter().find(|told| told.name == stream)?;
    let mut partitions: Vec<_> = stream.partitions.into_values().collect();
    partitions.sort_by_key(|partition| partition.id);
    Some(partitions.into_iter().map(PartitionView::from).collect())
}

impl PartitionView {
    /// Whether the partition has a leader and all replicas are in sync.
    pub(super) fn is_whole(&self) -> bool {
        self.leader.is_some() && self.in_sync.len() == self.replicas.len()
    }
}

impl From<wire::PartitionMetadata> for PartitionView {
    fn from(told: wire::PartitionMetadata) -> Self {
        Self {
            leader: (!told.leader.is_empty()).then_some(told.leader),
            replicas: told.replicas,
            in_sync: told.isr,
            // The API has the offset of the last committed record; -1 = none.
            committed_end: u64::try_from(told.high_watermark + 1).unwrap_or(0),
        }
    }
}
