//! Logins, rules, quotas and the audit log, on real servers.

mod audit;
mod cluster;
mod every_call;
mod logins;
mod policy_files;
mod producers;
mod queues;
mod quotas;
mod rights;
mod subjects;
mod transactions;

use bytes::{Buf, BufMut};
use data_encoding::BASE64;
use liftbridge_access_wire::Wire as _;
use liftbridge_auth::{Holder, Limit, Password, Quota, Rule, Verifiers};
use liftbridge_proto::api::api_client::ApiClient;
use liftbridge_proto::v1::access_client::AccessClient;
use liftbridge_proto::{api as wire, v1};
use liftbridge_tests::api as requests;
use liftbridge_tests::server::{Options, Server, within};
use prost::encoding::{DecodeContext, WireType};
use tempfile::TempDir;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// Every user's password is its name and this.
const PASSWORD_END: &str = "-s3cret";

/// Servers that enforce rules from their start, with the superuser `root`.
pub(crate) fn enforcing() -> Options {
    let config = ["auth.required: true", "auth.superusers: [\"user:root\"]", "auth.scram.iterations: 4096"];
    let mut options = config.into_iter().fold(Options::default(), Options::with_config);
    options.environment.push(("LIFTBRIDGE_AUTH_BOOTSTRAP_USER".to_owned(), format!("root:{}", password("root"))));
    options
}

/// An enforcing server with the users `ada` and `bob`, and the streams `orders` and `secret`.
pub(crate) async fn guarded(options: Options) -> (Server, Client, TempDir) {
    let data = TempDir::new().unwrap();
    let server = Server::start_with(data.path(), &options).await;
    let root = Client::of(&server, "root").await;
    for (user, stream) in [("ada", "orders"), ("bob", "secret")] {
        root.put_user(user, &password(user)).await;
        root.api().create_stream(requests::stream(stream)).await.unwrap();
    }
    (server, root, data)
}

pub(crate) fn password(user: &str) -> String {
    format!("{user}{PASSWORD_END}")
}

pub(crate) fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64.encode(format!("{user}:{password}").as_bytes()))
}

fn verifiers(password: &str) -> String {
    Verifiers::new(&Password::new(password).unwrap(), &[7; 16], 4096).expose()
}

fn policies(rules: &[&str]) -> v1::ChangePolicy {
    let policies = rules.iter().map(|rule| rule.parse::<Rule>().unwrap().to_wire()).collect();
    v1::ChangePolicy { policies, if_version: None }
}

/// Adds `authorization` to each call, unless it is empty.
#[derive(Clone)]
pub(crate) struct Authorization(String);

impl Interceptor for Authorization {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if !self.0.is_empty() {
            request.metadata_mut().insert("authorization", self.0.parse().unwrap());
        }
        Ok(request)
    }
}

type Connection = InterceptedService<Channel, Authorization>;

/// One connection with the same credentials in each call.
#[derive(Clone)]
pub(crate) struct Client(Connection);

impl Client {
    pub(crate) async fn of(server: &Server, user: &str) -> Self {
        Self::with(server, &basic(user, &password(user))).await
    }

    async fn with(server: &Server, authorization: &str) -> Self {
        let channel = Endpoint::from_shared(format!("http://{}", server.grpc)).unwrap().connect().await.unwrap();
        Self::over(channel, authorization)
    }

    fn over(channel: Channel, authorization: &str) -> Self {
        Self(InterceptedService::new(channel, Authorization(authorization.to_owned())))
    }

    pub(crate) fn api(&self) -> ApiClient<Connection> {
        ApiClient::new(self.0.clone())
    }

    pub(crate) fn connection(&self) -> Connection {
        self.0.clone()
    }

    fn access(&self) -> AccessClient<Connection> {
        AccessClient::new(self.0.clone())
    }

    pub(crate) async fn add(&self, rules: &[&str]) -> v1::PolicyChanged {
        self.access().add_policy(policies(rules)).await.unwrap().into_inner()
    }

    pub(crate) async fn revoke(&self, rules: &[&str]) -> v1::PolicyChanged {
        self.access().revoke_policy(policies(rules)).await.unwrap().into_inner()
    }

    pub(crate) async fn put_user(&self, name: &str, password: &str) {
        let request = v1::PutUserRequest { name: name.to_owned(), verifiers: verifiers(password), only_if: None };
        self.access().put_user(request).await.unwrap();
    }

    pub(crate) async fn limit(&self, holder: Holder, limit: Limit, value: u64) {
        self.access().put_quota((holder, Quota::from_iter([(limit, value)])).to_wire()).await.unwrap();
    }

    /// The code of one publish that waits for its ack.
    async fn publish(&self, stream: &str) -> Code {
        code(within("an ack", self.api().publish(requests::publish(stream, 0, "a value"))).await)
    }

    /// A subscription that has begun, and has no end.
    async fn subscribe(&self, stream: &str) -> Result<Streaming<wire::Message>, Status> {
        let mut messages = self
            .api()
            .subscribe(wire::SubscribeRequest { stop_position: 0, ..requests::subscribe(stream, 0) })
            .await?
            .into_inner();
        messages.message().await?;
        Ok(messages)
    }

    /// The code of the first answer to a call of any kind with one message.
    async fn call(&self, path: &str, message: Vec<u8>) -> Code {
        let mut grpc = tonic::client::Grpc::new(self.0.clone());
        grpc.ready().await.unwrap();
        let (request, codec) = (Request::new(Encoded(message)), ProstCodec::<Encoded, ()>::default());
        let answer =
            async { grpc.server_streaming(request, path.parse().unwrap(), codec).await?.into_inner().message().await };
        code(within("an answer", answer).await)
    }
}

fn code<T>(outcome: Result<T, Status>) -> Code {
    outcome.map_or_else(|status| status.code(), |_| Code::Ok)
}

/// A message of any type.
#[derive(Debug)]
struct Encoded(Vec<u8>);

impl prost::Message for Encoded {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        buffer.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        kind: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), prost::DecodeError> {
        prost::encoding::skip_field(kind, tag, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}
