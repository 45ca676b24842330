//! The proof that a request passed authorization.

use crate::owner::Owner;

/// A request that the broker may carry out. The broker takes no other requests, so a new call cannot forget the check.
#[derive(Clone, Debug)]
pub struct Authorized<T> {
    request: T,
    owner: Option<Owner>,
}

impl<T> Authorized<T> {
    /// Wraps a client's request that the gate has checked. Only the gate calls this; `cargo xtask tidy` checks that.
    pub fn by_gate(request: T, owner: &Owner) -> Self {
        Self { request, owner: Some(owner.clone()) }
    }

    /// Wraps a request that the server makes on its own behalf. No access policy applies to it.
    pub fn internal(request: T) -> Self {
        Self { request, owner: None }
    }

    /// Wraps work that the server does for a user, whose right it has just asked the gate about.
    pub fn on_behalf_of(request: T, owner: Option<&Owner>) -> Self {
        Self { request, owner: owner.cloned() }
    }

    /// Whose request it is. `None` for the server's own.
    pub fn owner(&self) -> Option<&Owner> {
        self.owner.as_ref()
    }

    /// The request.
    pub fn request(&self) -> &T {
        &self.request
    }

    /// The owner and the request by value.
    pub fn into_parts(self) -> (Option<Owner>, T) {
        (self.owner, self.request)
    }

    /// The request by value, for carrying it out.
    pub fn into_request(self) -> T {
        self.request
    }
}
