//! The part of the scripted broker that checks who calls.

use std::path::Path;

use liftbridge_auth::{ScramHash, ScramStart, Verifiers};
use liftbridge_proto::api::api_server::ApiServer;
use liftbridge_proto::v1::admin_server::AdminServer;
use liftbridge_proto::v1::auth_server::Auth;
use liftbridge_proto::v1::batches_server::BatchesServer;
use liftbridge_proto::v1::{SaslMessage, WhoAmIRequest, WhoAmIResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::{ReceiverStream, UnixListenerStream};
use tonic::service::{Interceptor, InterceptorLayer};
use tonic::{Request, Response, Status, Streaming};

use super::{Answers, MockBroker};

/// The headers that it received, and its one user.
#[derive(Default)]
pub(crate) struct AuthScript {
    /// `authorization` and `client-id` of each call.
    pub(crate) headers: Vec<[Option<String>; 2]>,
    /// The answer to every call, before a service sees it.
    pub(crate) refusal: Option<Status>,
    pub(crate) verifiers: Option<Verifiers>,
    /// Whether it accepts any proof, as a server would that does not know the password.
    pub(crate) is_impostor: bool,
}

impl MockBroker {
    pub(super) fn listenerman(&self) -> InterceptorLayer<impl Interceptor + Clone + use<>> {
        let broker = self.clone();
        InterceptorLayer::new(move |request: Request<()>| {
            let header = |name| Some(request.metadata().get(name)?.to_str().unwrap().to_owned());
            let script = &mut broker.script().auth;
            script.headers.push(["authorization", "client-id"].map(header));
            script.refusal.clone().map_or(Ok(request), Err)
        })
    }

    /// Also serves at the local socket of this data directory. Those calls are not in [`AuthScript::headers`].
    pub(crate) fn serve_local(&self, data_directory: &Path) {
        self.script().admin.status.answered_by = self.id();
        let listener = tokio::net::UnixListener::bind(data_directory.join("admin.sock")).unwrap();
        let server = tonic::transport::Server::builder().add_service(ApiServer::new(self.clone()));
        let server = server.add_service(AdminServer::new(self.clone())).add_service(BatchesServer::new(self.clone()));
        tokio::spawn(server.serve_with_incoming(UnixListenerStream::new(listener)));
    }

    /// A login. A further message of the client becomes the user's verifiers.
    fn converse(&self, mut requests: Streaming<SaslMessage>) -> Result<Response<Answers<SaslMessage>>, Status> {
        let (broker, (answers, queue)) = (self.clone(), mpsc::channel(4));
        let said = |data: String| SaslMessage { data: data.into_bytes().into(), ..SaslMessage::default() };
        tokio::spawn(async move {
            let first = requests.message().await.unwrap().unwrap();
            let hash = ScramHash::of_mechanism(&first.mechanism).unwrap();
            let verifier = broker.script().auth.verifiers.as_ref().unwrap().get(hash).unwrap().clone();
            let (server, challenge) = ScramStart::read(&first.data).unwrap().challenge(verifier, "nonce");
            answers.send(Ok(said(challenge))).await.unwrap();
            let last = match server.finish(&requests.message().await.unwrap().unwrap().data) {
                _ if broker.script().auth.is_impostor => Ok("v=AAAA".to_owned()),
                proved => proved.map_err(|_| Status::unauthenticated("wrong name or password")),
            };
            let last = last.map(|last| SaslMessage { token: "secret".to_owned(), expires_at: 7, ..said(last) });
            answers.send(last).await.unwrap();
            if let Ok(Some(new)) = requests.message().await {
                broker.script().auth.verifiers = Some(str::from_utf8(&new.data).unwrap().parse().unwrap());
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(queue))))
    }
}

#[tonic::async_trait]
impl Auth for MockBroker {
    type AuthenticateStream = Answers<SaslMessage>;
    type ChangePasswordStream = Answers<SaslMessage>;

    async fn authenticate(
        &self,
        request: Request<Streaming<SaslMessage>>,
    ) -> Result<Response<Answers<SaslMessage>>, Status> {
        self.converse(request.into_inner())
    }

    async fn change_password(
        &self,
        request: Request<Streaming<SaslMessage>>,
    ) -> Result<Response<Answers<SaslMessage>>, Status> {
        self.converse(request.into_inner())
    }

    async fn who_am_i(&self, _: Request<WhoAmIRequest>) -> Result<Response<WhoAmIResponse>, Status> {
        self.refuse_or(|_| WhoAmIResponse { mode: "open".to_owned(), scram_iterations: 4097, ..Default::default() })
    }
}
