//! Changes of the rules, users and quotas, and questions about them.

use std::net::IpAddr;
use std::sync::Arc;

use liftbridge_auth::{
    AccessChange, AccessMode, AccessState, Action, Authorized, Explanation, Identity, Member, Resource, Rule, Source,
    Target, UserWrite, Verifiers,
};
use liftbridge_boxed::boxed;
use liftbridge_broker::{Broker, ChangeAccessError};
use liftbridge_types::{BrokerId, Timestamp};
use thiserror::Error;

use crate::accounts::AppliedLimit;
use crate::caller::Caller;
use crate::denials::Denial;
use crate::needs::Need;
use crate::overlaps::without_old_password;
use crate::permissions::Permissions;
use crate::refusal::Refusal;

/// How much of a list one audit record takes. The audit log would cut a longer text, and no rule may be missing.
const PART_BYTES_MAX: usize = 2000;
const VIEW: Need<'_> = Need::on_cluster(Action::ViewAccess);

/// A change is in force on this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The version of the state with it.
    pub version: u64,
    /// The servers that have not confirmed it.
    pub behind: Vec<BrokerId>,
}

/// The rules, users or quotas were not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AccessError {
    /// The gate has refused the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The cluster has not agreed on it.
    #[error(transparent)]
    NotAgreed(#[from] ChangeAccessError),
    /// No client could change the rules afterwards.
    #[error(
        "no client could change the rules in `enforce`: first name a superuser in `auth.superusers`, or run \
         `liftbridge-admin acl add NAME --allow ManageAccess --cluster`"
    )]
    NoAdministrator,
}

/// What `enforce` would answer, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// The answer.
    pub is_allowed: bool,
    /// The agreed rule behind it, if the rules decide and the caller may see them.
    pub explanation: Option<Explanation>,
    /// Further facts for people.
    pub notes: Vec<String>,
}

impl Caller {
    /// Changes the agreed state, and waits for the other servers to use the change. `broker` has the call's deadline.
    ///
    /// # Errors
    /// See [`AccessError`].
    #[boxed]
    pub async fn change_access(&self, broker: &Broker, change: AccessChange) -> Result<Changed, AccessError> {
        let (call, action) = name_and_right(&change).ok_or(Refusal::NoSuperuser("do what only servers do"))?;
        self.admit_change(&Need::on_cluster(action))?;
        self.commit(broker, call, change).await
    }

    /// Sets the password of the user that has just proved its old one.
    ///
    /// # Errors
    /// See [`AccessError`].
    #[boxed]
    pub async fn change_password(&self, broker: &Broker, verifiers: Verifiers) -> Result<Changed, AccessError> {
        if self.identity().source != Source::Agreed {
            return Err(Refusal::Malformed("the password is kept outside the cluster, so change it there").into());
        }
        self.gate().check_audit()?;
        let (name, write) = (Arc::clone(&self.identity().name), UserWrite::ReplaceVersion(self.0.login.user_version));
        self.commit(broker, "ChangePassword", AccessChange::PutUser { name, verifiers, write }).await
    }

    async fn commit(&self, broker: &Broker, call: &'static str, change: AccessChange) -> Result<Changed, AccessError> {
        let (before, mut afters) = describe(&change, &self.permissions().view.state, self.gate().cluster_time());
        let mut record = self.begin_record(call, Resource::CLUSTER);
        (record.before, record.after) = (before, afters.pop().unwrap_or_default());
        let committed = match self.check_change(broker, &change) {
            Ok(()) => broker
                .access()
                .change_access(Authorized::by_gate(change, self.owner()))
                .await
                .map_err(AccessError::from),
            Err(error) => Err(error),
        };
        for after in afters.into_iter().filter(|_| committed.is_ok()) {
            let mut further = self.begin_record(call, Resource::CLUSTER);
            further.after = after;
            further.succeed();
        }
        record.finish(committed.as_ref().err().map(ToString::to_string)).await;
        let version = committed?;
        Ok(Changed { version, behind: broker.access().servers_behind(version).await })
    }

    fn check_change(&self, broker: &Broker, change: &AccessChange) -> Result<(), AccessError> {
        let gate = self.gate();
        let permissions = self.permissions();
        let manages = |rule: &Rule| rule.reaches(Resource::CLUSTER) && rule.actions.includes(Action::ManageAccess);
        match change {
            // Until its registration, this server may lack changes that have taken the caller's right.
            _ if !broker.access().is_registered() => {
                Err(Refusal::Unavailable(broker.ready().err().unwrap_or_default()).into())
            }
            AccessChange::PutUser { name, .. }
            | AccessChange::RotatePassword { name, .. }
            | AccessChange::EndOverlap { name, .. }
            | AccessChange::RemoveUser(name)
                if (permissions.view.mode == AccessMode::Enforce
                    || permissions.view.state.users.contains_key(name))
                    && !permissions.is_superuser
                    && gate.is_superuser(&Identity::new(Source::Agreed, name)) =>
            {
                Err(Refusal::NoSuperuser("change a superuser").into())
            }
            AccessChange::SetMode(AccessMode::Enforce)
                if gate.config.superusers.is_empty()
                    && !permissions.view.state.rules.iter().any(|it| !it.denies && manages(it)) =>
            {
                Err(AccessError::NoAdministrator)
            }
            _ => Ok(()),
        }
    }

    /// The agreed state, for listing its roles, users and quotas.
    ///
    /// # Errors
    /// When the client lacks `ViewAccess`.
    pub fn view_access(&self) -> Result<Arc<AccessState>, Refusal> {
        self.ask(VIEW).map(|_| self.0.gate.state())
    }

    /// The agreed state, for copying its verifiers to another cluster.
    ///
    /// # Errors
    /// When the client is no superuser. That holds in every mode, because a verifier lets its reader guess offline.
    #[boxed]
    pub async fn export_users(&self) -> Result<Arc<AccessState>, Refusal> {
        self.admit_change(&VIEW)?;
        let refusal = (!self.is_superuser()).then_some(Refusal::NoSuperuser("export verifiers"));
        self.begin_record("ExportUsers", Resource::CLUSTER).finish(refusal.as_ref().map(ToString::to_string)).await;
        refusal.map_or_else(|| Ok(self.0.gate.state()), Err)
    }

    /// The version of the state, and the rules in it that the client may see: all, or its own.
    ///
    /// # Errors
    /// When the client is not logged in.
    pub fn visible_rules(&self) -> Result<(u64, Vec<Rule>), Refusal> {
        let permissions = self.permissions();
        let sees_all = self.ask_about_itself()?;
        let state = &permissions.view.state;
        let rules = if sees_all {
            state.rules.iter().cloned().collect()
        } else {
            permissions.rights.rules().cloned().collect()
        };
        Ok((state.version, rules))
    }

    /// Lets a question about the client itself pass. Returns whether the client may also ask about others.
    fn ask_about_itself(&self) -> Result<bool, Refusal> {
        let sees_all = self.may(VIEW);
        self.ask(if sees_all { VIEW } else { Need::on_cluster(Action::FetchMetadata) }).map(|_| sees_all)
    }

    /// What `enforce` would answer to a client. `None` = this one.
    ///
    /// # Errors
    /// When it is about another client, and this one lacks `ViewAccess`.
    pub fn explain(&self, other: Option<Identity>, need: Need<'_>) -> Result<Explained, Refusal> {
        let other = other.filter(|other| other.name != self.identity().name || !other.groups.is_empty());
        let sees_all = if other.is_some() { self.ask(VIEW).map(|_| true)? } else { self.ask_about_itself()? };
        let (view, identity) = (self.gate().view(), other.unwrap_or_else(|| self.identity().clone()));
        let permissions = Permissions::new(self.gate(), Arc::clone(&view), identity);
        let is_by_rules = view.file.is_none() && !permissions.is_superuser;
        let notes = [
            (permissions.is_superuser, "the client is a superuser on this server".to_owned()),
            (view.file.is_some(), "this server decides by its Casbin files, not by the agreed rules".to_owned()),
            (view.mode != AccessMode::Enforce, format!("the mode is `{}`, so nothing is refused", view.mode.name())),
        ];
        let mut notes = Vec::from_iter(notes.into_iter().filter_map(|(holds, note)| holds.then_some(note)));
        if sees_all && is_by_rules {
            notes.extend(self.gate().ways_by_subject(&permissions, need));
            notes.extend(self.gate().queue_bypass_notes(&permissions, need));
            notes.extend(self.gate().ways_by_schema_check(&permissions, need));
        }
        let explanation = (sees_all && is_by_rules).then(|| permissions.rights.explain(need.action, need.resource));
        Ok(Explained { is_allowed: permissions.allows(need), explanation, notes })
    }

    /// The limits that apply to another client, and their use on this server.
    ///
    /// # Errors
    /// When this client lacks `ViewAccess`.
    pub fn explain_quotas(
        &self,
        identity: &Identity,
        client_id: Option<&str>,
        address: Option<IpAddr>,
    ) -> Result<Vec<AppliedLimit>, Refusal> {
        let state = self.view_access()?;
        let now = self.gate().uptime();
        Ok(self.gate().accounts.allowances(&state, identity, client_id, address, now).applied(now))
    }

    /// The requests that this server has denied since a time, the latest first.
    ///
    /// # Errors
    /// When the client lacks `ViewAccess`.
    pub fn denials(&self, since: Timestamp) -> Result<Vec<Denial>, Refusal> {
        self.ask(VIEW).map(|_| self.gate().denials.since(since))
    }
}

/// The name of a change in the audit log, and the right that it needs. `None` if clients cannot make it.
fn name_and_right(change: &AccessChange) -> Option<(&'static str, Action)> {
    Some(match change {
        AccessChange::AddRules { .. } => ("AddPolicy", Action::ManageAccess),
        AccessChange::RevokeRules { .. } => ("RevokePolicy", Action::ManageAccess),
        AccessChange::SetMode(_) => ("SetAccessMode", Action::ManageAccess),
        AccessChange::PutRole { .. } => ("PutRole", Action::ManageAccess),
        AccessChange::RemoveRole(_) => ("RemoveRole", Action::ManageAccess),
        AccessChange::PutUser { .. } => ("PutUser", Action::ManageUsers),
        AccessChange::RotatePassword { .. } => ("RotatePassword", Action::ManageUsers),
        AccessChange::EndOverlap { .. } => ("EndOverlap", Action::ManageUsers),
        AccessChange::RemoveUser(_) => ("RemoveUser", Action::ManageUsers),
        AccessChange::PutQuota(..) => ("PutQuota", Action::ManageQuotas),
        AccessChange::RemoveQuota(..) => ("RemoveQuota", Action::ManageQuotas),
        AccessChange::PutTokenKey { .. } | AccessChange::Found { .. } => return None,
    })
}

/// What the change replaces, and what it asks for. A long list takes several records. No text has a verifier.
fn describe(change: &AccessChange, state: &AccessState, now: Timestamp) -> (String, Vec<String>) {
    let quota_of = |holder| state.quotas.get(holder).map(|quota| format!("{holder}: {quota}")).unwrap_or_default();
    let user_of =
        |name: &str| if state.users.contains_key(name) { Target::User(name.into()).to_string() } else { String::new() };
    match change {
        AccessChange::AddRules { rules, .. } | AccessChange::RevokeRules { rules, .. } => {
            (String::new(), in_parts(rules.iter().map(ToString::to_string).collect()))
        }
        AccessChange::SetMode(mode) => (state.mode.name().to_owned(), vec![mode.name().to_owned()]),
        AccessChange::PutRole { name, added, removed } => {
            let listed =
                |verb, members: &[Member]| Vec::from_iter(members.iter().map(|it| format!("role:{name} {verb} {it}")));
            let changes = [listed("gets", added), listed("loses", removed)].concat();
            (String::new(), if changes.is_empty() { vec![format!("role:{name}")] } else { in_parts(changes) })
        }
        AccessChange::RemoveRole(name) => (format!("role:{name}"), Vec::new()),
        AccessChange::PutUser { name, .. } => (user_of(name), vec![format!("{name} with a new password")]),
        AccessChange::RotatePassword { name, ends_at, .. } => {
            let seconds = ends_at.since(now).as_secs_f64().ceil();
            (user_of(name), vec![format!("{name} with a new password, and with the old one for {seconds} s")])
        }
        AccessChange::EndOverlap { name, .. } => (user_of(name), vec![without_old_password(name)]),
        AccessChange::RemoveUser(name) => (name.to_string(), Vec::new()),
        AccessChange::PutQuota(holder, quota) => (quota_of(holder), vec![format!("{holder}: {quota}")]),
        AccessChange::RemoveQuota(holder, limits) => {
            let names = Vec::from_iter(limits.iter().map(|limit| limit.name())).join(", ");
            (quota_of(holder), vec![format!("{holder}: without {}", if limits.is_empty() { "limits" } else { &names })])
        }
        AccessChange::PutTokenKey { .. } | AccessChange::Found { .. } => Default::default(),
    }
}

fn in_parts(items: Vec<String>) -> Vec<String> {
    let mut parts: Vec<String> = Vec::new();
    for item in items {
        match parts.last_mut().filter(|part| part.len() + item.len() < PART_BYTES_MAX) {
            Some(part) => part.extend(["; ", &item]),
            None => parts.push(item),
        }
    }
    parts
}
