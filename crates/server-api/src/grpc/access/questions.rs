//! The calls of `liftbridge.v1.Access` that change nothing.

use std::net::IpAddr;

use liftbridge_access_wire::Wire as _;
use liftbridge_auth::{Action, Explanation, Identity, Resource, Rule, Salt, Source, Target};
use liftbridge_gate::{Denial, Explained, Need};
use liftbridge_proto::v1;
use liftbridge_types::Timestamp;
use tonic::Status;

use crate::grpc::admission::{Call, ask};
use crate::grpc::{ApiService, convert, status};

/// How many rules one answer lists at most.
const RULES_MAX: usize = 1000;
/// How many groups a question about a client may name.
const GROUPS_MAX: usize = 1000;

impl ApiService {
    pub(super) async fn on_list_policy(
        &self,
        call: Call<v1::ListPolicyRequest>,
    ) -> Result<v1::ListPolicyResponse, Status> {
        let (caller, v1::ListPolicyRequest { to, affecting, skip }) = call.into_parts();
        let (version, rules) = caller.visible_rules().map_err(status::refused)?;
        let target = (!to.is_empty()).then(|| to.parse::<Target>()).transpose();
        let target = target.map_err(|error| status::invalid(&error))?;
        let resource = (!affecting.is_empty()).then(|| resource(&affecting)).transpose()?;
        let is_wanted = |rule: &&Rule| {
            target.as_ref().is_none_or(|target| rule.target == *target) && resource.is_none_or(|it| rule.reaches(it))
        };
        let mut wanted = rules.iter().filter(is_wanted).skip(skip as usize);
        let policies = wanted.by_ref().take(RULES_MAX).map(Rule::to_wire).collect();
        Ok(v1::ListPolicyResponse { policies, has_more: wanted.next().is_some(), version })
    }

    pub(super) async fn on_explain_access(
        &self,
        call: Call<v1::ExplainAccessRequest>,
    ) -> Result<v1::ExplainAccessResponse, Status> {
        let (caller, wire) = call.into_parts();
        let resource = resource(&wire.resource)?;
        let action = Action::named(&wire.action).filter(|action| action.kinds().contains(&resource.kind));
        let action = action.ok_or_else(|| status::invalid(&"`action` must be one action on that kind of resource"))?;
        let other = wire.client.map(|v1::AccessClient { name, mut groups }| {
            groups.truncate(GROUPS_MAX);
            Identity { groups: groups.into(), ..client_named(name.as_deref()) }
        });
        let Explained { is_allowed, explanation, notes } =
            caller.explain(other, Need { action, resource }).map_err(status::refused)?;
        let (rule, nearest) = match explanation {
            Some(Explanation::Allowed(rule) | Explanation::Denied(rule)) => (Some(rule.to_wire()), None),
            Some(Explanation::NoRule { nearest }) => (None, nearest.as_ref().map(Rule::to_wire)),
            None => (None, None),
        };
        Ok(v1::ExplainAccessResponse { allowed: is_allowed, rule, nearest, notes })
    }

    pub(super) async fn on_access_status(
        &self,
        call: Call<v1::AccessStatusRequest>,
    ) -> Result<v1::AccessStatusResponse, Status> {
        let admitted = ask(&call.caller, Need::on_cluster(Action::ClusterStatus))?;
        let statuses = self.broker.access().access_statuses(&admitted).await.into_iter();
        let servers =
            statuses.map(|(id, it)| v1::ServerAccess { id: id.to_string(), standing: it.map(convert::access_status) });
        let state = self.gate.state();
        Ok(v1::AccessStatusResponse { mode: state.mode.to_wire(), version: state.version, servers: servers.collect() })
    }

    pub(super) async fn on_list_denied(
        &self,
        call: Call<v1::ListDeniedRequest>,
    ) -> Result<v1::ListDeniedResponse, Status> {
        let (caller, wire) = call.into_parts();
        let denials = caller.denials(Timestamp::from_nanos(wire.since)).map_err(status::refused)?;
        let written = |Denial { identity, action, resource, rule, count, last_at }| v1::DeniedRequests {
            user: identity.name.to_string(),
            source: identity.source.name().to_owned(),
            action: action.name().to_owned(),
            resource,
            count,
            last_at: last_at.as_nanos(),
            rule: rule.unwrap_or_default(),
        };
        Ok(v1::ListDeniedResponse { denied: denials.into_iter().map(written).collect() })
    }

    pub(super) async fn on_list_roles(
        &self,
        call: Call<v1::ListRolesRequest>,
    ) -> Result<v1::ListRolesResponse, Status> {
        let state = call.caller.view_access().map_err(status::refused)?;
        let roles = state.roles.iter().map(|(name, members)| v1::Role {
            name: name.to_string(),
            members: members.iter().map(ToString::to_string).collect(),
        });
        Ok(v1::ListRolesResponse { roles: roles.collect() })
    }

    pub(super) async fn on_list_users(
        &self,
        call: Call<v1::ListUsersRequest>,
    ) -> Result<v1::ListUsersResponse, Status> {
        let (caller, v1::ListUsersRequest { with_verifiers }) = call.into_parts();
        let state = if with_verifiers { caller.export_users().await } else { caller.view_access() };
        let state = state.map_err(status::refused)?;
        let users = state.users.iter().map(|(name, user)| v1::User {
            name: name.to_string(),
            version: user.version,
            verifiers: if with_verifiers { user.verifiers.expose() } else { String::new() },
            overlap: user.overlap.as_ref().map(|old| v1::Overlap { verifiers: String::new(), ..old.to_wire() }),
        });
        Ok(v1::ListUsersResponse { users: users.collect() })
    }

    pub(super) async fn on_list_salts(
        &self,
        call: Call<v1::ListSaltsRequest>,
    ) -> Result<v1::ListSaltsResponse, Status> {
        let (caller, v1::ListSaltsRequest { name }) = call.into_parts();
        let salts = caller.salts_of(&name).map_err(status::refused)?;
        Ok(v1::ListSaltsResponse { salts: salts.iter().map(Salt::to_wire).collect() })
    }

    pub(super) async fn on_list_quotas(
        &self,
        call: Call<v1::ListQuotasRequest>,
    ) -> Result<v1::ListQuotasResponse, Status> {
        let state = call.caller.view_access().map_err(status::refused)?;
        let quotas = state.quotas.iter().map(|(holder, quota)| (holder.clone(), *quota).to_wire());
        Ok(v1::ListQuotasResponse { quotas: quotas.collect() })
    }

    pub(super) async fn on_explain_quota(
        &self,
        call: Call<v1::ExplainQuotaRequest>,
    ) -> Result<v1::ExplainQuotaResponse, Status> {
        let (caller, wire) = call.into_parts();
        let v1::QuotaHolder { user, client, address } = wire.client.unwrap_or_default();
        // For a network, its first address stands.
        let address = address.map(|text| text.split('/').next().unwrap_or_default().parse::<IpAddr>()).transpose();
        let address = address.map_err(|_| status::invalid(&"`address` is no IP address"))?;
        let quotas = caller.explain_quotas(&client_named(user.as_deref()), client.as_deref(), address);
        Ok(v1::ExplainQuotaResponse {
            quotas: quotas.map_err(status::refused)?.iter().map(convert::applied_limit).collect(),
        })
    }
}

fn resource(text: &str) -> Result<Resource<'_>, Status> {
    let malformed = || status::invalid(&"a resource is `stream:NAME`, `group:NAME`, `subject:NAME` or `cluster`");
    Resource::parse(text).ok_or_else(malformed)
}

/// The client that a question is about. Its source matters only for superusers.
fn client_named(name: Option<&str>) -> Identity {
    name.map(|name| Identity::new(Source::Agreed, name)).unwrap_or_default()
}
