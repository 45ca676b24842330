//! Service `liftbridge.v1.Auth`: logins by SASL, and what the server knows about a caller.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use liftbridge_access_wire::Wire as _;
use liftbridge_auth::{InvalidVerifier, Salt};
use liftbridge_gate::{GateSession, Login, SaslStep, Token};
use liftbridge_proto::v1::auth_server::Auth;
use liftbridge_proto::v1::{self, SaslMessage};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use super::admission::{Call, timed};
use super::service::unary;
use super::{ApiService, convert, status};

/// The largest message of a login.
pub(super) const SASL_BYTES_MAX: usize = 8 * 1024;
/// How long a login may take, with the delay of a failure and the wait for the other servers.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(15);
/// The server sends two messages at most.
const ANSWERS_MAX: usize = 2;

type Answers = BoxStream<'static, Result<SaslMessage, Status>>;

#[tonic::async_trait]
impl Auth for ApiService {
    type AuthenticateStream = Answers;
    type ChangePasswordStream = Answers;

    async fn authenticate(&self, request: Request<Streaming<SaslMessage>>) -> Result<Response<Answers>, Status> {
        converse("Authenticate", request, async |mut exchange: Exchange| {
            let (login, data) = exchange.log_in().await?;
            let Token { text, expires_at } = exchange.gate_session.token_for(&login).await.map_err(status::refused)?;
            exchange.send(SaslMessage { data, token: text, expires_at, ..SaslMessage::default() });
            Ok(())
        })
    }

    async fn change_password(&self, request: Request<Streaming<SaslMessage>>) -> Result<Response<Answers>, Status> {
        let broker = self.broker.clone();
        converse("ChangePassword", request, move |mut exchange: Exchange| async move {
            let (login, data) = exchange.log_in().await?;
            let caller = exchange.gate_session.caller_for(login, None);
            let salts = caller.own_salts().iter().map(Salt::to_wire).collect();
            exchange.send(SaslMessage { data, salts, ..SaslMessage::default() });
            let verifiers = String::from_utf8_lossy(&exchange.receive().await?.data).parse();
            let verifiers = verifiers.map_err(|error: InvalidVerifier| status::invalid(&error))?;
            caller.change_password(&broker, verifiers).await.map(drop).map_err(status::access)
        })
    }

    async fn who_am_i(&self, request: Request<v1::WhoAmIRequest>) -> Result<Response<v1::WhoAmIResponse>, Status> {
        unary!(self.on_who_am_i(request) as "WhoAmI")
    }
}

impl ApiService {
    async fn on_who_am_i(&self, Call { caller, .. }: Call<v1::WhoAmIRequest>) -> Result<v1::WhoAmIResponse, Status> {
        let identity = caller.identity();
        Ok(v1::WhoAmIResponse {
            name: identity.name.to_string(),
            source: identity.source.name().to_owned(),
            groups: identity.groups.to_vec(),
            roles: caller.roles(),
            superuser: caller.is_superuser(),
            mode: self.gate.mode().name().to_owned(),
            quotas: caller.quotas().iter().map(convert::applied_limit).collect(),
            scram_iterations: self.gate.scram_iterations(),
        })
    }
}

/// The messages of one call, in both directions.
struct Exchange {
    gate_session: GateSession,
    requests: Streaming<SaslMessage>,
    answers: mpsc::Sender<Result<SaslMessage, Status>>,
}

impl Exchange {
    /// Runs the rounds of a login. Returns it with the data of the server's last message, which is not sent yet.
    async fn log_in(&mut self) -> Result<(Login, Bytes), Status> {
        let SaslMessage { mechanism, data, .. } = self.receive().await?;
        match self.gate_session.begin_sasl(&mechanism, &data).await.map_err(status::refused)? {
            SaslStep::Done(login) => Ok((login, Bytes::new())),
            SaslStep::Challenge(round, challenge) => {
                self.send(SaslMessage { data: challenge.into(), ..SaslMessage::default() });
                let (login, signature) = round.finish(&self.receive().await?.data).await.map_err(status::refused)?;
                Ok((login, signature.into()))
            }
        }
    }

    async fn receive(&mut self) -> Result<SaslMessage, Status> {
        self.requests.message().await?.ok_or_else(|| {
            status::because("malformed", Status::unauthenticated("the client has ended the login early"))
        })
    }

    fn send(&self, message: SaslMessage) {
        // There is room for all messages, so this fails only if the client is gone.
        let _ = self.answers.try_send(Ok(message));
    }
}

/// Runs an exchange as a part of the call's answers. So it ends when the client leaves.
fn converse<F: Future<Output = Result<(), Status>> + Send + 'static>(
    rpc: &'static str,
    mut request: Request<Streaming<SaslMessage>>,
    exchange: impl FnOnce(Exchange) -> F,
) -> Result<Response<Answers>, Status> {
    let gate_session =
        request.extensions_mut().remove().ok_or_else(|| Status::internal("the call has no connection"))?;
    let (answers, mut sent) = mpsc::channel(ANSWERS_MAX + 1);
    let running = exchange(Exchange { gate_session, requests: request.into_inner(), answers: answers.clone() });
    let deadline = Instant::now() + LOGIN_TIME_MAX;
    let running = async move { timed(rpc, Some(deadline), std::pin::pin!(running)).await }.map(move |ended| {
        // The error follows the messages, so it takes their way.
        let _ = ended.map_err(|status| answers.try_send(Err(status)));
    });
    let running = running.into_stream().filter_map(|()| std::future::ready(None));
    Ok(Response::new(stream::select(running, stream::poll_fn(move |context| sent.poll_recv(context))).boxed()))
}
