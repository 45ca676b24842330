//! Who may do what in a cluster: logins, rules, roles, users and quotas.

mod login;
mod quotas;
mod rules;
mod status;
mod users;

use std::fmt::Display;

use futures_util::future::try_join4;
use liftbridge_access_wire::Wire;
use liftbridge_auth::AccessLists;
use liftbridge_proto::v1 as wire;
use tonic::{Code, Request, Response, Status};

use crate::client::Client;
use crate::cluster::{Address, Service};
use crate::error::CallError;

pub use login::{Caller, Token, new_verifiers};
pub use quotas::AppliedLimit;
pub use rules::{AccessExplanation, Asked, RuleList};
pub use status::{AccessStanding, AccessStatus, DeniedRequests, ServerAccess, ServerDenials};
pub use users::{RoleInfo, UserInfo};

/// The calls about logins, rules, roles, users and quotas. See [`Client::access`].
///
/// Every call fails when no broker answers, or when the client [lacks the right](CallError::is_denied). A change fails
/// with [`Code::FailedPrecondition`] while a server of the cluster is too old for it.
#[derive(Clone, Debug)]
pub struct Access {
    client: Client,
}

/// The cluster has agreed on a change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessChanged {
    /// The version of the state with this change.
    pub version: u64,
    /// The servers that have not confirmed it. They may still decide as before.
    pub behind: Vec<String>,
}

impl Client {
    /// The calls about logins, rules, roles, users and quotas.
    pub fn access(&self) -> Access {
        Access { client: self.clone() }
    }
}

impl Access {
    /// For the comparison of linked clusters: all rules, roles, users and quotas.
    #[doc(hidden)]
    pub async fn lists(&self) -> Result<AccessLists, CallError> {
        let (rules, roles, users, quotas) =
            try_join4(self.rules(None, None), self.roles(), self.users(), self.quotas()).await?;
        Ok(AccessLists {
            rules: rules.rules.into_iter().collect(),
            roles: roles.into_iter().map(|role| (role.name.into(), role.members.into_iter().collect())).collect(),
            users: users.into_iter().map(|user| user.name.into()).collect(),
            quotas: quotas.into_iter().collect(),
        })
    }

    /// Makes a call at any broker, and converts the answer with `read`.
    async fn ask<S: Service, Q: Clone + Send + Sync, R: Send, T, F>(
        &self,
        request: Q,
        call: impl Fn(S, Request<Q>) -> F + Send + Sync,
        read: impl FnOnce(R) -> Result<T, Malformed> + Send,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<Response<R>, Status>> + Send,
    {
        // The router repeats calls that are aborted. Here the code means an outdated version, which stays outdated.
        let once = |service, request| {
            let answer = call(service, request);
            async move {
                match answer.await {
                    Err(status) if status.code() == Code::Aborted => Ok(Response::new(Err(status))),
                    answer => answer.map(|response| response.map(Ok)),
                }
            }
        };
        let (answer, address) = self.client.router().call_any(request, once).await?;
        let answer = answer.map_err(|status| CallError::from_status(&address.to_string(), &status))?;
        read(answer).map_err(|malformed| malformed.at(&address))
    }

    async fn change<S: Service, Q: Clone + Send + Sync, F>(
        &self,
        request: Q,
        call: impl Fn(S, Request<Q>) -> F + Send + Sync,
    ) -> Result<AccessChanged, CallError>
    where
        F: Future<Output = Result<Response<wire::PolicyChanged>, Status>> + Send,
    {
        self.ask(request, call, |wire::PolicyChanged { version, behind }| Ok(AccessChanged { version, behind })).await
    }
}

/// What is wrong with an answer.
struct Malformed(String);

impl Malformed {
    fn of(reason: impl Display) -> Self {
        Self(reason.to_string())
    }

    fn at(self, address: &Address) -> CallError {
        let message = format!("this client cannot read the answer, a newer one may: {}", self.0);
        CallError {
            address: address.to_string(),
            code: Code::Internal,
            message,
            never_sent: false,
            not_in_group: false,
        }
    }
}

fn read<T: Wire>(message: T::Message) -> Result<T, Malformed> {
    T::from_wire(message).map_err(Malformed::of)
}

fn read_all<T: Wire>(messages: Vec<T::Message>) -> Result<Vec<T>, Malformed> {
    messages.into_iter().map(read).collect()
}

/// The closure that calls one method of the service `Access`.
macro_rules! method {
    ($name:ident) => {
        |mut service: $crate::cluster::AccessClient, request| async move { service.$name(request).await }
    };
}
use method;
