//! Service `liftbridge.v1.Access`: rules, roles, users and quotas.

mod questions;

use liftbridge_access_wire::Wire as _;
use liftbridge_auth::{AccessChange, Rotation};
use liftbridge_gate::{AccessError, Changed};
use liftbridge_proto::v1::access_command::Change;
use liftbridge_proto::v1::access_server::Access;
use liftbridge_proto::v1::{self, PolicyChanged};
use tonic::{Request, Response, Status};

use super::admission::Call;
use super::service::unary;
use super::{ApiService, status};

type Answer<T> = Result<Response<T>, Status>;

/// A change is the same message in the API and in the metadata log.
macro_rules! change {
    ($self:ident, $request:ident, $kind:ident as $rpc:literal) => {{
        let request = $request.map(Change::$kind);
        unary!($self.on_change_access(request) as $rpc)
    }};
}

#[tonic::async_trait]
impl Access for ApiService {
    async fn add_policy(&self, request: Request<v1::ChangePolicy>) -> Answer<PolicyChanged> {
        change!(self, request, AddRules as "AddPolicy")
    }

    async fn revoke_policy(&self, request: Request<v1::ChangePolicy>) -> Answer<PolicyChanged> {
        change!(self, request, RevokeRules as "RevokePolicy")
    }

    async fn set_access_mode(&self, request: Request<v1::SetAccessModeRequest>) -> Answer<PolicyChanged> {
        change!(self, request, SetMode as "SetAccessMode")
    }

    async fn put_role(&self, request: Request<v1::PutRoleRequest>) -> Answer<PolicyChanged> {
        change!(self, request, PutRole as "PutRole")
    }

    async fn remove_role(&self, request: Request<v1::RemoveNamedRequest>) -> Answer<PolicyChanged> {
        change!(self, request, RemoveRole as "RemoveRole")
    }

    async fn put_user(&self, request: Request<v1::PutUserRequest>) -> Answer<PolicyChanged> {
        change!(self, request, PutUser as "PutUser")
    }

    async fn remove_user(&self, request: Request<v1::RemoveNamedRequest>) -> Answer<PolicyChanged> {
        change!(self, request, RemoveUser as "RemoveUser")
    }

    async fn list_salts(&self, request: Request<v1::ListSaltsRequest>) -> Answer<v1::ListSaltsResponse> {
        unary!(self.on_list_salts(request) as "ListSalts")
    }

    async fn rotate_password(&self, request: Request<v1::RotatePasswordRequest>) -> Answer<PolicyChanged> {
        unary!(self.on_rotate_password(request) as "RotatePassword")
    }

    async fn end_overlap(&self, request: Request<v1::EndOverlapRequest>) -> Answer<PolicyChanged> {
        let request = request.map(|v1::EndOverlapRequest { name }| v1::EndOverlapCommand { name, if_over_at: None });
        change!(self, request, EndOverlap as "EndOverlap")
    }

    async fn put_quota(&self, request: Request<v1::Quota>) -> Answer<PolicyChanged> {
        change!(self, request, PutQuota as "PutQuota")
    }

    async fn remove_quota(&self, request: Request<v1::RemoveQuotaRequest>) -> Answer<PolicyChanged> {
        change!(self, request, RemoveQuota as "RemoveQuota")
    }

    async fn list_policy(&self, request: Request<v1::ListPolicyRequest>) -> Answer<v1::ListPolicyResponse> {
        unary!(self.on_list_policy(request) as "ListPolicy")
    }

    async fn explain_access(&self, request: Request<v1::ExplainAccessRequest>) -> Answer<v1::ExplainAccessResponse> {
        unary!(self.on_explain_access(request) as "ExplainAccess")
    }

    async fn access_status(&self, request: Request<v1::AccessStatusRequest>) -> Answer<v1::AccessStatusResponse> {
        unary!(self.on_access_status(request) as "AccessStatus")
    }

    async fn list_denied(&self, request: Request<v1::ListDeniedRequest>) -> Answer<v1::ListDeniedResponse> {
        unary!(self.on_list_denied(request) as "ListDenied")
    }

    async fn list_roles(&self, request: Request<v1::ListRolesRequest>) -> Answer<v1::ListRolesResponse> {
        unary!(self.on_list_roles(request) as "ListRoles")
    }

    async fn list_users(&self, request: Request<v1::ListUsersRequest>) -> Answer<v1::ListUsersResponse> {
        unary!(self.on_list_users(request) as "ListUsers")
    }

    async fn list_quotas(&self, request: Request<v1::ListQuotasRequest>) -> Answer<v1::ListQuotasResponse> {
        unary!(self.on_list_quotas(request) as "ListQuotas")
    }

    async fn explain_quota(&self, request: Request<v1::ExplainQuotaRequest>) -> Answer<v1::ExplainQuotaResponse> {
        unary!(self.on_explain_quota(request) as "ExplainQuota")
    }
}

impl ApiService {
    async fn on_change_access(&self, call: Call<Change>) -> Result<PolicyChanged, Status> {
        let (caller, wire) = call.into_parts();
        let change = AccessChange::from_wire(wire).map_err(|error| status::invalid(&error))?;
        answer(caller.change_access(&self.broker, change).await)
    }

    async fn on_rotate_password(&self, call: Call<v1::RotatePasswordRequest>) -> Result<PolicyChanged, Status> {
        let (caller, wire) = call.into_parts();
        let rotation = Rotation::from_wire(wire).map_err(|error| status::invalid(&error))?;
        answer(caller.rotate_password(&self.broker, rotation).await)
    }
}

fn answer(outcome: Result<Changed, AccessError>) -> Result<PolicyChanged, Status> {
    let Changed { version, behind } = outcome.map_err(status::access)?;
    Ok(PolicyChanged { version, behind: behind.iter().map(ToString::to_string).collect() })
}
