//! Sets, removes, lists and explains quotas.

use std::net::IpAddr;
use std::time::Duration;

use liftbridge_access_wire::Wire;
use liftbridge_auth::{Holder, Limit, Quota};
use liftbridge_proto::v1 as wire;

use super::{Access, AccessChanged, Malformed, method, read, read_all};
use crate::error::CallError;

/// A limit that applies to a client, and its use on the server that has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppliedLimit {
    /// What is limited.
    pub limit: Limit,
    /// The value for each server.
    pub value: u64,
    /// The quota that sets it.
    pub holder: Holder,
    /// For a count: how many are open. For a rate: the recent use per second.
    pub used: u64,
    /// How long a request would wait now.
    pub delay: Duration,
}

impl AppliedLimit {
    pub(super) fn read_all(limits: Vec<wire::AppliedLimit>) -> Result<Vec<Self>, Malformed> {
        let one = |wire::AppliedLimit { limit, holder, used, delay_ms }| {
            let ((limit, value), holder) = (read(limit.unwrap_or_default())?, read(holder.unwrap_or_default())?);
            Ok(Self { limit, value, holder, used, delay: Duration::from_millis(delay_ms) })
        };
        limits.into_iter().map(one).collect()
    }
}

impl Access {
    /// Sets limits of a holder. Its other limits stay.
    ///
    /// # Errors
    /// When the quota has no limit, or one of 0.
    pub async fn put_quota(&self, holder: &Holder, quota: Quota) -> Result<AccessChanged, CallError> {
        self.change((holder.clone(), quota).to_wire(), method!(put_quota)).await
    }

    /// Removes these limits of a holder, or all if `limits` is empty.
    ///
    /// # Errors
    /// `NotFound` when the holder has no such quota.
    pub async fn remove_quota(&self, holder: &Holder, limits: &[Limit]) -> Result<AccessChanged, CallError> {
        let limits = limits.iter().map(Limit::to_wire).collect();
        self.change(wire::RemoveQuotaRequest { holder: Some(holder.to_wire()), limits }, method!(remove_quota)).await
    }

    /// All quotas.
    ///
    /// # Errors
    /// See [`Access`].
    pub async fn quotas(&self) -> Result<Vec<(Holder, Quota)>, CallError> {
        let quotas = |answer: wire::ListQuotasResponse| read_all(answer.quotas);
        self.ask(wire::ListQuotasRequest {}, method!(list_quotas), quotas).await
    }

    /// The limits for a client with this name, client id and address. Without a name, the client is anonymous.
    ///
    /// # Errors
    /// See [`Access`].
    pub async fn explain_quota(
        &self,
        user: Option<&str>,
        client_id: Option<&str>,
        address: Option<IpAddr>,
    ) -> Result<Vec<AppliedLimit>, CallError> {
        let (user, client) = (user.map(str::to_owned), client_id.map(str::to_owned));
        let client = Some(wire::QuotaHolder { user, client, address: address.map(|it| it.to_string()) });
        let limits = |answer: wire::ExplainQuotaResponse| AppliedLimit::read_all(answer.quotas);
        self.ask(wire::ExplainQuotaRequest { client }, method!(explain_quota), limits).await
    }
}
