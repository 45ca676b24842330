//! A connection that uses the generated client directly. The settings of the transport are the same for both
//! servers.

use std::net::SocketAddr;

use liftbridge_proto::api;
use liftbridge_proto::api::api_client::ApiClient;
use tonic::transport::{Channel, Endpoint};

use crate::Failure;

/// The stream for publishing.
pub(crate) const WRITTEN: &str = "written";
/// The stream for reading.
pub(crate) const READ: &str = "read";

/// How much each partition keeps while it is published to, and how often its retention runs. A segment has a quarter
/// of that size.
const KEPT_BYTES: i64 = 64 * 1024 * 1024;
const CLEANER_INTERVAL_MS: i64 = 500;

const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// A connection, and the partition that it uses.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) client: ApiClient<Channel>,
    pub(super) partition: i32,
}

impl Connection {
    pub(crate) async fn open(server: SocketAddr, partition: i32) -> Result<Self, Failure> {
        let channel = Endpoint::new(format!("http://{server}"))?
            .tcp_nodelay(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .connect()
            .await?;
        Ok(Self { client: ApiClient::new(channel), partition })
    }

    pub(crate) async fn create_streams(&self, partitions: i32) -> Result<(), Failure> {
        for name in [WRITTEN, READ] {
            let mut request = api::CreateStreamRequest {
                subject: name.to_owned(),
                name: name.to_owned(),
                replication_factor: 1,
                partitions,
                ..Default::default()
            };
            if name == WRITTEN {
                bound(&mut request);
            }
            self.client.clone().create_stream(request).await?;
        }
        Ok(())
    }
}

/// Limits how much a stream keeps, as in real use. Without a limit, the log would use a gigabyte of new page cache.
/// On a virtual machine, the first use of a page takes ten times as long as writing it, because the host has to
/// provide it first. The benchmark would then mostly measure that.
fn bound(request: &mut api::CreateStreamRequest) {
    let set = |value| Some(api::NullableInt64 { value });
    request.retention_max_bytes = set(KEPT_BYTES);
    request.segment_max_bytes = set(KEPT_BYTES / 4);
    request.cleaner_interval = set(CLEANER_INTERVAL_MS);
}
