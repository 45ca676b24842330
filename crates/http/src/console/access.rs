//! Rules, users, roles and quotas, their changes, and what the rules would decide.

use std::collections::BTreeMap;

use liftbridge_auth::{
    AccessChange, Action, ActionSet, Explanation, Holder, Identity, Limit, Password, Resource, Rule, Scope, Source,
    UserWrite, check_name,
};
use liftbridge_gate::{AccessError, Changed, Need, QuotaChanges};
use liftbridge_types::{parse_size, size_text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::call::{Call, ROWS_MAX, failed};
use crate::admin::is_found;
use crate::refusal::Refusal;

/// A change that a page asks for.
#[derive(Deserialize)]
#[serde(tag = "change", rename_all = "snake_case")]
pub(super) enum AccessEdit {
    AddRule {
        target: String,
        denies: bool,
        actions: String,
        resource: String,
    },
    /// The rule as it is shown.
    RemoveRule {
        rule: String,
    },
    PutUser {
        name: String,
        password: String,
        is_new: bool,
    },
    RemoveUser {
        name: String,
    },
    AddMember {
        role: String,
        member: String,
    },
    RemoveMember {
        role: String,
        member: String,
    },
    /// An empty value removes its limit.
    PutQuota {
        holder: HolderParts,
        limits: BTreeMap<String, String>,
    },
}

/// All are empty for the default.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct HolderParts {
    user: String,
    client: String,
    address: String,
}

/// The rules that the client may see: all, or its own.
pub(super) fn rules(call: &Call<'_>) -> Result<Value, Refusal> {
    let (caller, (_, rules)) = (&call.caller, call.caller.visible_rules()?);
    let rules: Vec<String> =
        rules.iter().map(ToString::to_string).filter(|rule| is_found(rule, call.text("find"))).collect();
    Ok(json!({
        "count": rules.len(),
        "rows": Vec::from_iter(call.page(&rules)?),
        "roles": caller.roles(),
        "superuser": caller.is_superuser(),
        "actions": Vec::from_iter(Action::ALL.iter().map(|action| action.name())),
    }))
}

/// The rows whose `name` the page looks for.
fn listed(call: &Call<'_>, all: impl Iterator<Item = Value>) -> Result<Value, Refusal> {
    let found = Vec::from_iter(all.filter(|row| is_found(row["name"].as_str().unwrap_or_default(), call.text("find"))));
    Ok(json!({ "count": found.len(), "rows": Vec::from_iter(call.page(&found)?) }))
}

pub(super) fn users(call: &Call<'_>) -> Result<Value, Refusal> {
    listed(call, call.caller.view_access()?.users.keys().map(|name| json!({ "name": &**name })))
}

pub(super) fn roles(call: &Call<'_>) -> Result<Value, Refusal> {
    let state = call.caller.view_access()?;
    let roles = state.roles.iter().map(|(name, members)| {
        let shown = Vec::from_iter(members.iter().take(ROWS_MAX).map(ToString::to_string));
        json!({ "name": &**name, "members": shown, "member_count": members.len() })
    });
    listed(call, roles)
}

pub(super) fn quotas(call: &Call<'_>) -> Result<Value, Refusal> {
    let state = call.caller.view_access()?;
    let quotas = state.quotas.iter().map(|(holder, quota)| {
        let text = |(limit, value): (Limit, u64)| (limit.name(), if is_bytes(limit) { size_text(value) } else { value.to_string() });
        json!({ "name": holder.to_string(), "holder": HolderParts::of(holder), "limits": quota.limits().map(text).collect::<Value>() })
    });
    listed(call, quotas)
}

const fn is_bytes(limit: Limit) -> bool {
    matches!(limit, Limit::Produce | Limit::Fetch)
}

impl HolderParts {
    fn of(holder: &Holder) -> Self {
        match holder {
            Holder::UserClient(user, id) => Self { user: user.to_string(), client: id.to_string(), ..Self::default() },
            Holder::User(user) => Self { user: user.to_string(), ..Self::default() },
            Holder::Client(id) => Self { client: id.to_string(), ..Self::default() },
            Holder::Network(network) => Self { address: network.to_string(), ..Self::default() },
            Holder::Default => Self::default(),
        }
    }

    fn holder(&self) -> Result<Holder, Refusal> {
        let name = |name| check_name(name).map_err(failed);
        Ok(match (&*self.user, &*self.client, &*self.address) {
            ("", "", "") => Holder::Default,
            ("", "", address) => Holder::Network(address.parse().map_err(failed)?),
            (user, "", "") => Holder::User(name(user)?),
            ("", id, "") => Holder::Client(name(id)?),
            (user, id, "") => Holder::UserClient(name(user)?, name(id)?),
            _ => return Err(failed("a quota for an address names no user and no client id")),
        })
    }
}

/// Answers with the servers that have not confirmed the change.
pub(super) async fn change(call: &Call<'_>, edit: AccessEdit) -> Result<Value, Refusal> {
    let Call { broker, caller, .. } = call;
    let role_change = |role: &str, added, removed| {
        Ok::<_, Refusal>(AccessChange::PutRole { name: check_name(role).map_err(failed)?, added, removed })
    };
    let change = match edit {
        AccessEdit::PutUser { name, password, is_new } => {
            let name = Identity::check_user_name(&name).map_err(failed)?;
            let write = if is_new { UserWrite::Create } else { UserWrite::Replace };
            return answer(caller.put_password(broker, name, Password::new(&password).map_err(failed)?, write).await);
        }
        AccessEdit::AddRule { target, denies, actions, resource } => {
            let Resource { kind, name } = parse_resource(&resource)?;
            let actions = ActionSet::named(actions.split(',').map(str::trim)).map_err(failed)?;
            let (target, scope) = (target.parse().map_err(failed)?, Scope::written(kind, name).map_err(failed)?);
            let rule = Rule { target, scope, denies, actions }.checked().map_err(failed)?;
            AccessChange::AddRules { rules: vec![rule], if_version: None }
        }
        AccessEdit::RemoveRule { rule } => {
            // Names may have blanks, so the text cannot be parsed.
            let found = caller.visible_rules()?.1.into_iter().find(|known| known.to_string() == rule);
            AccessChange::RevokeRules {
                rules: vec![found.ok_or_else(|| failed("there is no such rule"))?],
                if_version: None,
            }
        }
        AccessEdit::RemoveUser { name } => AccessChange::RemoveUser(check_name(&name).map_err(failed)?),
        AccessEdit::AddMember { role, member } => {
            role_change(&role, vec![member.parse().map_err(failed)?], Vec::new())?
        }
        AccessEdit::RemoveMember { role, member } => {
            role_change(&role, Vec::new(), vec![member.parse().map_err(failed)?])?
        }
        AccessEdit::PutQuota { holder, limits } => {
            let holder = holder.holder()?;
            let mut changes = quota_changes(&limits)?;
            // The form sends all its fields. One that was empty before is no change, and needs no audit record.
            let before = caller.view_access()?.quotas.get(&holder).copied().unwrap_or_default();
            changes.removed.retain(|limit| before.get(*limit).is_some());
            let changed = caller.change_quota(broker, holder, changes).await;
            return changed.transpose().map_or_else(|| Ok(json!({ "behind": [] })), answer);
        }
    };
    answer(caller.change_access(broker, change).await)
}

fn answer(outcome: Result<Changed, AccessError>) -> Result<Value, Refusal> {
    match outcome {
        Ok(Changed { behind, .. }) => Ok(json!({ "behind": Vec::from_iter(behind.iter().map(ToString::to_string)) })),
        Err(AccessError::Refused(refusal)) => Err(refusal.into()),
        Err(error) => Err(failed(error)),
    }
}

fn quota_changes(limits: &BTreeMap<String, String>) -> Result<QuotaChanges, Refusal> {
    let mut changes = QuotaChanges::default();
    for (name, text) in limits {
        let limit = Limit::named(name).ok_or_else(|| failed("there is no such limit"))?;
        if text.trim().is_empty() {
            changes.removed.push(limit);
            continue;
        }
        let (value, example) =
            if is_bytes(limit) { (parse_size(text.trim()).ok(), "10MB") } else { (text.trim().parse().ok(), "100") };
        let value = value
            .filter(|value| *value > 0)
            .ok_or_else(|| failed(format!("`{name}` is above 0, such as {example}")))?;
        changes.set.set(limit, Some(value));
    }
    Ok(changes)
}

fn parse_resource(text: &str) -> Result<Resource<'_>, Refusal> {
    Resource::parse(text)
        .ok_or_else(|| failed("a resource is `stream:NAME`, `group:NAME`, `subject:NAME` or `cluster`"))
}

pub(super) fn decision(call: &Call<'_>) -> Result<Value, Refusal> {
    let resource = parse_resource(call.text("resource"))?;
    let action = Action::named(call.text("action")).filter(|action| action.kinds().contains(&resource.kind));
    let action = action.ok_or_else(|| failed("this action is for another kind of resource"))?;
    let other = Some(call.text("user")).filter(|name| !name.is_empty()).map(|name| Identity::new(Source::Agreed, name));
    let explained = call.caller.explain(other, Need { action, resource })?;
    let reason = explained.explanation.map(|explanation| match explanation {
        Explanation::Allowed(rule) | Explanation::Denied(rule) => format!("the rule is `{rule}`"),
        Explanation::NoRule { nearest: Some(rule) } => format!("no rule allows it; the nearest one is `{rule}`"),
        Explanation::NoRule { nearest: None } => "no rule allows it".to_owned(),
    });
    Ok(json!({ "allowed": explained.is_allowed, "reasons": Vec::from_iter(reason.into_iter().chain(explained.notes)) }))
}
