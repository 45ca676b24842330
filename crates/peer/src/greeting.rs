//! Service `liftbridge.v1.PeerGreeting`: passes greetings to the session of their connection, and sets the status
//! codes of refusals.

use std::sync::Arc;

use liftbridge_proto::v1;
use liftbridge_proto::v1::peer_greeting_server::PeerGreeting;
use tonic::{Request, Response, Status};
use tracing::warn;

use crate::LogThrottle;
use crate::local::LocalPeer;
use crate::secret::Nonce;
use crate::session::{GreetingError, Session, Trust};
use crate::strangers::Strangers;

/// Answers greetings. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct GreetingService {
    pub(crate) local: Arc<LocalPeer>,
    pub(crate) trust: Arc<Trust>,
    /// Limits the warnings about servers that do not belong to this cluster.
    pub(crate) misled: Arc<LogThrottle>,
    /// Reports servers that failed to authenticate.
    pub(crate) strangers: Arc<Strangers>,
}

#[tonic::async_trait]
impl PeerGreeting for GreetingService {
    async fn hello(&self, request: Request<v1::PeerHello>) -> Result<Response<v1::PeerHelloAnswer>, Status> {
        let session = session(&request)?;
        let fresh = Nonce::fresh().ok_or_else(|| Status::unavailable("the system has no randomness"))?;
        let hello = request.into_inner();
        let answer = session.on_hello(&self.local, &self.trust, &hello, fresh);
        if let Err(error) = &answer {
            self.maybe_warn(error, &hello.broker_id);
        }
        answer.map(Response::new).map_err(|error| self.refuse(&error))
    }

    async fn prove(&self, request: Request<v1::PeerProof>) -> Result<Response<v1::PeerProofAnswer>, Status> {
        let session = session(&request)?;
        let proven = session.on_proof(&self.local, &self.trust, &request.into_inner().proof);
        proven
            .map(|proof| Response::new(v1::PeerProofAnswer { proof: proof.into() }))
            .map_err(|error| self.refuse(&error))
    }
}

impl GreetingService {
    /// Warns about servers that are configured for another cluster. They retry forever, and their own logs may go
    /// unread. The names that they send are not authenticated, so the warning quotes them.
    fn maybe_warn(&self, error: &GreetingError, caller: &str) {
        let is_misled = matches!(
            error,
            GreetingError::SameId { .. } | GreetingError::OtherNamespace { .. } | GreetingError::OtherCluster { .. }
        );
        if is_misled && self.misled.is_due() {
            warn!(?caller, reason = ?error.to_string(), "refused a server that does not belong to this cluster");
        }
    }

    fn refuse(&self, error: &GreetingError) -> Status {
        let text = error.to_string();
        match error {
            GreetingError::NotReady => Status::unavailable(text),
            GreetingError::WrongProof { .. } | GreetingError::WrongCertificate { .. } => {
                self.strangers.note(error);
                Status::unauthenticated(text)
            }
            GreetingError::OutOfOrder
            | GreetingError::BrokerId(_)
            | GreetingError::Nonce
            | GreetingError::SameId { .. }
            | GreetingError::OtherNamespace { .. }
            | GreetingError::OtherCluster { .. } => Status::failed_precondition(text),
        }
    }
}

/// The session of the connection on which a call arrived.
pub(crate) fn session<T>(request: &Request<T>) -> Result<Arc<Session>, Status> {
    let session = request.extensions().get::<Arc<Session>>().cloned();
    session.ok_or_else(|| Status::internal("the call came by no connection"))
}
