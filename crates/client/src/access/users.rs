//! The users that the cluster stores, and the roles.

use std::time::Duration;

use liftbridge_access_wire::Wire;
use liftbridge_auth::{Member, Rotation, UserWrite, Verifiers};
use liftbridge_proto::v1::{self as wire, put_user_request::OnlyIf};
use liftbridge_types::Timestamp;

use super::{Access, AccessChanged, Malformed, method, read_all};
use crate::error::CallError;

/// A role.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoleInfo {
    /// Its name.
    pub name: String,
    /// Its users and groups.
    pub members: Vec<Member>,
}

/// A user that the cluster stores.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserInfo {
    /// Its name.
    pub name: String,
    /// Changes with its password.
    pub version: u64,
    /// Only from [`Access::export_users`].
    pub verifiers: Option<Verifiers>,
    /// When its old password ends, after [`Access::rotate_password`].
    pub overlap_ends_at: Option<Timestamp>,
}

impl Access {
    /// Creates a role if it does not exist, and changes its members.
    ///
    /// # Errors
    /// `NotFound` when one of `removed` is no member.
    pub async fn put_role(&self, name: &str, added: &[Member], removed: &[Member]) -> Result<AccessChanged, CallError> {
        let [added, removed] = [added, removed].map(|members| members.iter().map(Member::to_wire).collect());
        self.change(wire::PutRoleRequest { name: name.to_owned(), added, removed }, method!(put_role)).await
    }

    /// Removes a role. Its rules stay.
    ///
    /// # Errors
    /// `NotFound` when there is no such role.
    pub async fn remove_role(&self, name: &str) -> Result<AccessChanged, CallError> {
        self.change(wire::RemoveNamedRequest { name: name.to_owned() }, method!(remove_role)).await
    }

    /// All roles.
    ///
    /// # Errors
    /// See [`Access`].
    pub async fn roles(&self) -> Result<Vec<RoleInfo>, CallError> {
        let role = |wire::Role { name, members }| Ok(RoleInfo { name, members: read_all(members)? });
        let roles = |answer: wire::ListRolesResponse| answer.roles.into_iter().map(role).collect();
        self.ask(wire::ListRolesRequest {}, method!(list_roles), roles).await
    }

    /// Creates a user or sets its password. [`Self::verifiers_for`] makes the verifiers.
    ///
    /// # Errors
    /// When the condition `write` does not hold.
    pub async fn put_user(
        &self,
        name: &str,
        verifiers: &Verifiers,
        write: UserWrite,
    ) -> Result<AccessChanged, CallError> {
        let only_if = match write {
            UserWrite::Any => None,
            UserWrite::Create => Some(OnlyIf::IsNew(true)),
            UserWrite::Replace => Some(OnlyIf::Exists(true)),
            UserWrite::ReplaceVersion(version) => Some(OnlyIf::HasVersion(version)),
        };
        let request = wire::PutUserRequest { name: name.to_owned(), verifiers: verifiers.expose(), only_if };
        self.change(request, method!(put_user)).await
    }

    /// Sets a user's password, and keeps the old one valid for `overlap`, which is 1 second to 7 days. The verifiers
    /// must come from [`Self::verifiers_for`]. During an overlap, the same password moves its end.
    ///
    /// # Errors
    /// `NotFound` when there is no such user. `AlreadyExists` when it has two other passwords.
    pub async fn rotate_password(
        &self,
        name: &str,
        verifiers: &Verifiers,
        overlap: Duration,
    ) -> Result<AccessChanged, CallError> {
        let rotation = Rotation { name: name.into(), verifiers: verifiers.clone(), overlap };
        self.change(rotation.to_wire(), method!(rotate_password)).await
    }

    /// Ends the old password of a rotation now.
    ///
    /// # Errors
    /// `NotFound` when the user has no old password.
    pub async fn end_overlap(&self, name: &str) -> Result<AccessChanged, CallError> {
        self.change(wire::EndOverlapRequest { name: name.to_owned() }, method!(end_overlap)).await
    }

    /// Removes a user. Its rules stay, because a certificate may have the same name.
    ///
    /// # Errors
    /// `NotFound` when there is no such user.
    pub async fn remove_user(&self, name: &str) -> Result<AccessChanged, CallError> {
        self.change(wire::RemoveNamedRequest { name: name.to_owned() }, method!(remove_user)).await
    }

    /// All users that the cluster stores.
    ///
    /// # Errors
    /// See [`Access`].
    pub async fn users(&self) -> Result<Vec<UserInfo>, CallError> {
        self.list_users(false).await
    }

    /// The same with their verifiers. The audit log records this call.
    ///
    /// # Errors
    /// When the caller is no superuser.
    pub async fn export_users(&self) -> Result<Vec<UserInfo>, CallError> {
        self.list_users(true).await
    }

    async fn list_users(&self, with_verifiers: bool) -> Result<Vec<UserInfo>, CallError> {
        let user = |wire::User { name, version, verifiers, overlap }| {
            let verifiers =
                with_verifiers.then(|| verifiers.parse::<Verifiers>().map_err(Malformed::of)).transpose()?;
            let overlap_ends_at = overlap.map(|overlap| Timestamp::from_nanos(overlap.ends_at));
            Ok(UserInfo { name, version, verifiers, overlap_ends_at })
        };
        let users = |answer: wire::ListUsersResponse| answer.users.into_iter().map(user).collect();
        self.ask(wire::ListUsersRequest { with_verifiers }, method!(list_users), users).await
    }
}
