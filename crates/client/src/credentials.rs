//! What a client says about itself in every call: its credentials and its client id.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use liftbridge_auth::{InvalidToken, Password, TOKEN_BYTES_MAX, check_name};
use liftbridge_proto::CLIENT_ID;
use liftbridge_types::NAME_BYTES_MAX;
use thiserror::Error;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// The channel to one broker. The wrapper keeps [`ClientBuilder`](crate::ClientBuilder) unwind safe: its headers have
/// room for a channel.
pub(crate) type SharedChannel = AssertUnwindSafe<Channel>;

/// The proof of who a client is, for [`ClientBuilder::credentials`](crate::ClientBuilder::credentials). Debug output
/// does not show it.
#[derive(Clone)]
pub struct Credentials(AsciiMetadataValue);

/// A text cannot be sent in a header. The error does not repeat it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidCredentials {
    /// The name of the user.
    #[error("a user's name has 1 to {NAME_BYTES_MAX} bytes, no control character, and no `:`")]
    User,
    /// The token.
    #[error("a token has 1 to {TOKEN_BYTES_MAX} ASCII characters, and no blank or control character")]
    Token,
    /// The client id.
    #[error("a client id has 1 to {NAME_BYTES_MAX} ASCII characters, and no control character")]
    ClientId,
    /// The length of the token.
    #[error("{}", InvalidToken::TOO_LONG)]
    TokenTooLong,
}

impl Credentials {
    /// A user and its password. They do not expire, so they suit subscriptions and other long calls.
    ///
    /// # Errors
    /// When the name cannot be sent.
    pub fn password(user: &str, password: &Password) -> Result<Self, InvalidCredentials> {
        // A server takes everything behind the first colon as the password.
        if check_name(user).is_err() || user.contains(':') {
            return Err(InvalidCredentials::User);
        }
        let encoded = STANDARD.encode(format!("{user}:{}", password.expose()));
        Self::of_header(&format!("Basic {encoded}")).ok_or(InvalidCredentials::User)
    }

    /// A token of [`Access::login`](crate::Access::login) or of an OpenID Connect issuer. The client does not renew it.
    /// When it expires, calls fail with [`Code::Unauthenticated`](crate::Code::Unauthenticated).
    ///
    /// # Errors
    /// When the text cannot be a token.
    pub fn token(token: &str) -> Result<Self, InvalidCredentials> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(InvalidCredentials::TokenTooLong);
        }
        let is_valid = !token.is_empty() && token.bytes().all(|it| it.is_ascii_graphic());
        Self::of_header(&format!("Bearer {token}")).filter(|_| is_valid).ok_or(InvalidCredentials::Token)
    }

    fn of_header(text: &str) -> Option<Self> {
        let mut value: AsciiMetadataValue = text.parse().ok()?;
        // This keeps it out of the logs of the HTTP libraries and out of their compression tables.
        value.set_sensitive(true);
        Some(Self(value))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(***)")
    }
}

pub(crate) fn client_id_header(id: &str) -> Result<AsciiMetadataValue, InvalidCredentials> {
    id.parse().ok().filter(|_| id.is_ascii() && check_name(id).is_ok()).ok_or(InvalidCredentials::ClientId)
}

/// The headers of every call.
#[derive(Clone, Debug, Default)]
pub struct Headers {
    pub(crate) authorization: Option<Credentials>,
    pub(crate) client_id: Option<AsciiMetadataValue>,
    /// A connection is probed only while its channel is held. A link keeps no more of a client than these headers.
    pub(crate) _probed: Option<Arc<SharedChannel>>,
}

impl Interceptor for Headers {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(Credentials(value)) = &self.authorization {
            request.metadata_mut().insert("authorization", value.clone());
        }
        if let Some(id) = &self.client_id {
            request.metadata_mut().insert(CLIENT_ID, id.clone());
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests;
