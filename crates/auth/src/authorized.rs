//! The proof that a request passed authorization.

use crate::Identity;

/// A request that passed authorization, with the identity of the client that made it. Only an
/// [`Authorizer`](crate::Authorizer) makes one for a client's request.
#[derive(Clone, Debug)]
pub struct Authorized<T> {
    request: T,
    identity: Identity,
}

impl<T> Authorized<T> {
    pub(crate) fn new(request: T, identity: Identity) -> Self {
        Self { request, identity }
    }

    /// Wraps a request that the server makes on its own behalf. No access policy applies to it.
    pub fn internal(request: T) -> Self {
        Self::new(request, Identity::Internal)
    }

    /// The identity of the client that made the request.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The request.
    pub fn request(&self) -> &T {
        &self.request
    }

    /// The request by value, for carrying it out.
    pub fn into_request(self) -> T {
        self.request
    }
}
