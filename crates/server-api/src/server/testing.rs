//! A server in the test's process, with a broker in memory and a client of the API.

use std::collections::HashMap;
use std::time::Duration;

use liftbridge_broker::{BrokerConfig, Shutdown};
use liftbridge_commitlog::MemoryVolume;
use liftbridge_proto::api::api_client::ApiClient;
use liftbridge_proto::api::{AckPolicy, CreateStreamRequest, Message, PublishRequest, SubscribeRequest};
use liftbridge_types::BrokerId;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use super::*;

/// Longer than any step of a test takes, and short enough to wait for.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 * 1024;

/// Lets a server answer for a broker, behind an open gate.
pub(crate) async fn serve_broker(server: &mut Server, broker: &Broker) {
    server.config.gate.attach(broker, liftbridge_audit::AuditLog::off());
    server.serve(broker).await;
}

pub(crate) struct Fixture {
    pub(crate) server: Server,
    pub(crate) broker: Broker,
    pub(crate) client: ApiClient<Channel>,
    pub(crate) channel: Channel,
}

impl Fixture {
    pub(crate) async fn start() -> Self {
        Self::start_with(|_| ()).await
    }

    /// Starts a server whose broker has the configuration that `change` makes.
    async fn start_with(change: impl FnOnce(&mut BrokerConfig)) -> Self {
        let mut server = bind().await;
        let volume = Arc::new(MemoryVolume::default());
        let mut config = BrokerConfig {
            message_bytes_max: MESSAGE_BYTES_MAX,
            ..BrokerConfig::new(volume, BrokerId::new("a").unwrap())
        };
        change(&mut config);
        let broker = Broker::start(config).await.unwrap();
        serve_broker(&mut server, &broker).await;
        let channel = channel(&server).await;
        let client = ApiClient::new(channel.clone());
        Self { server, broker, client, channel }
    }

    /// A server with one stream. The stream has one partition and the subject of its own name.
    pub(crate) async fn with_stream(name: &str) -> Self {
        let mut fixture = Self::start().await;
        fixture.client.create_stream(stream(name)).await.unwrap();
        fixture
    }

    /// The same, with a limit for the bytes of waiting messages.
    pub(crate) async fn with_admission(name: &str, admission_bytes_max: usize) -> Self {
        let mut fixture = Self::start_with(|config| config.admission_bytes_max = admission_bytes_max).await;
        fixture.client.create_stream(stream(name)).await.unwrap();
        fixture
    }

    /// Publishes a value and waits until it is committed.
    pub(crate) async fn publish(&mut self, stream: &str, value: &str) -> Result<i64, Status> {
        let committed = PublishRequest { ack_policy: AckPolicy::All.into(), ..message(stream, value) };
        let response = self.client.publish(patient(committed)).await?.into_inner();
        Ok(response.ack.expect("a publisher that waits gets an ack").offset)
    }

    /// Subscribes, and reads the first message, which only confirms the subscription.
    pub(crate) async fn subscribe(&mut self, request: SubscribeRequest) -> Result<Streaming<Message>, Status> {
        let mut messages = self.client.subscribe(request).await?.into_inner();
        assert_eq!(messages.message().await?, Some(Message::default()));
        Ok(messages)
    }

    /// Stops everything gracefully, as the real process does.
    pub(crate) async fn stop(self) {
        self.server.begin_stop().await;
        self.broker.shutdown(Shutdown::Graceful(TIMEOUT)).await;
        drop((self.client, self.channel));
        self.server.stop(TIMEOUT).await;
    }
}

pub(crate) async fn bind() -> Server {
    bind_with(None).await
}

pub(crate) async fn bind_with(tls: Option<Arc<Tls>>) -> Server {
    let config = ServerConfig {
        grpc_address: "127.0.0.1:0".to_owned(),
        alternate_addresses: crate::AlternateAddresses::default(),
        tls,
        connections_max: 16,
        message_bytes_max: MESSAGE_BYTES_MAX,
        inspector: Inspector::detached(),
        gate: Gate::new(liftbridge_gate::GateConfig::default()),
        links: crate::LinksConfig::default(),
        local_socket: None,
    };
    Server::bind(config).await.unwrap()
}

async fn channel(server: &Server) -> Channel {
    Channel::from_shared(format!("http://{}", server.grpc_address())).unwrap().connect().await.unwrap()
}

pub(crate) fn stream(name: &str) -> CreateStreamRequest {
    CreateStreamRequest { name: name.to_owned(), subject: name.to_owned(), ..CreateStreamRequest::default() }
}

pub(crate) fn message(stream: &str, value: &str) -> PublishRequest {
    PublishRequest {
        stream: stream.to_owned(),
        value: value.to_owned().into(),
        headers: HashMap::from([("h".to_owned(), "1".into())]),
        correlation_id: value.to_owned(),
        expected_offset: -1,
        ..PublishRequest::default()
    }
}

/// A request with a deadline.
pub(crate) fn patient<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(TIMEOUT);
    request
}
