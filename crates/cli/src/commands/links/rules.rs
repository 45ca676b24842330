//! `links rules`: the rights, passwords and quotas that clients would lack here after a failover.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_auth::{AccessLists, CHANGED_RULES_MAX, Holder, Member, Target};
use liftbridge_client::{Access, Client, LinkRules};
use serde_json::{Value, json};

use crate::commands::acl::{RuleView, rule_table};
use crate::failure::{Failure, warn};
use crate::output::{Output, printable};

/// Whether what is missing is added, or only shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Apply,
    DryRun,
}

pub(super) async fn run(client: &Client, link: &str, mode: Mode, output: &mut Output) -> Result<(), Failure> {
    let wanted = lists_of(client.links().rules(link).await?);
    let access = client.access();
    let own = access.lists().await?;

    // A role with more rights here gets no members. They would gain rights that they do not have in the source.
    let wider = own.rules.difference(&wanted.rules).filter(|rule| !rule.denies);
    let wider = BTreeSet::from_iter(wider.map(|rule| rule.target.clone()));
    let mut missing = wanted.missing_in(&own);
    for (name, _) in missing.roles.extract_if(.., |name, _| wider.contains(&Target::Role(Arc::clone(name)))) {
        warn(&printable(&format!("the role `{name}` has other rights here, so it gets no members from the source")));
    }

    let mut added_quotas = BTreeSet::new();
    if mode == Mode::Apply {
        add_rules_and_roles(&access, &missing).await?;
        added_quotas = add_quotas(&access, &missing).await?;
    }
    let report = Report { missing, mode, added_quotas };
    output.result(&report.view(), || report.text())
}

fn lists_of(source: LinkRules) -> AccessLists {
    let mut lists = AccessLists {
        rules: source.rules.into_iter().collect(),
        roles: source.roles.into_iter().map(|(name, members)| (name.into(), members.into_iter().collect())).collect(),
        users: source.users.into_iter().map(Arc::from).collect(),
        quotas: source.quotas,
    };
    // These may have their passwords in a file or a directory of the source.
    lists.users.extend(lists.named_users());
    lists
}

async fn add_rules_and_roles(access: &Access, missing: &AccessLists) -> Result<(), Failure> {
    // The rules come first, so that no new member has a role without its denials.
    let mut rules = Vec::from_iter(missing.rules.iter().cloned());
    rules.sort_by_key(|rule| !rule.denies);
    for some in rules.chunks(CHANGED_RULES_MAX) {
        access.add_rules(some, None).await?;
    }
    for (name, members) in &missing.roles {
        access.put_role(name, &Vec::from_iter(members.iter().cloned()), &[]).await?;
    }
    Ok(())
}

/// Adds the quotas of users, and returns their holders. The others would also limit this cluster's own clients.
async fn add_quotas(access: &Access, missing: &AccessLists) -> Result<BTreeSet<Holder>, Failure> {
    let mut added = BTreeSet::new();
    for (holder, quota) in missing.quotas.iter().filter(|(holder, _)| holder.user().is_some()) {
        match access.put_quota(holder, *quota).await {
            Ok(_) => added.insert(holder.clone()),
            Err(error) if error.is_denied() => {
                warn("the quotas were not added, because that needs the right `ManageQuotas`");
                break;
            }
            Err(error) => return Err(error.into()),
        };
    }
    Ok(added)
}

struct Report {
    /// Before anything was added.
    missing: AccessLists,
    mode: Mode,
    added_quotas: BTreeSet<Holder>,
}

impl Report {
    fn view(&self) -> Value {
        let AccessLists { rules, roles, users, quotas } = &self.missing;
        let roles = roles.iter().map(|(name, members)| json!({ "name": **name, "members": names_of(members) }));
        let quotas = quotas.iter().map(|(holder, quota)| {
            let limits = BTreeMap::from_iter(quota.limits().map(|(limit, value)| (limit.name(), value)));
            json!({ "holder": holder.to_string(), "limits": limits, "applied": self.added_quotas.contains(holder) })
        });
        json!({
            "applied": self.mode == Mode::Apply,
            "rules": Vec::from_iter(rules.iter().map(RuleView::of)),
            "roles": Vec::from_iter(roles),
            "users": Vec::from_iter(users.iter().map(ToString::to_string)),
            "quotas": Vec::from_iter(quotas),
        })
    }

    fn text(&self) -> String {
        let AccessLists { rules, roles, users, quotas } = &self.missing;
        let rules = Vec::from_iter(rules.iter().cloned());
        let mut lines = vec![if rules.is_empty() { "No rule is missing.".to_owned() } else { rule_table(&rules) }];
        for (name, members) in roles {
            lines.push(printable(&format!("role {name}: {}", names_of(members).join(", "))));
        }
        let (applicable, left): (Vec<_>, Vec<_>) = quotas.iter().partition(|(holder, _)| match self.mode {
            Mode::Apply => self.added_quotas.contains(*holder),
            Mode::DryRun => holder.user().is_some(),
        });
        for (holder, quota) in &applicable {
            lines.push(printable(&format!("quota of {holder}: {quota}")));
        }
        if !rules.is_empty() || !roles.is_empty() || !applicable.is_empty() {
            lines.push(if self.mode == Mode::Apply { "Added." } else { "`--apply` adds these." }.to_owned());
        }

        for (holder, quota) in left {
            lines.push(printable(&format!("A quota is left to you: `{}`", holder.command_to_set(*quota))));
        }
        lines.extend(users.iter().map(|name| printable(&format!("`{name}` has no password here"))));
        if !users.is_empty() {
            let advice =
                "Give only these users' lines of the source's `users export --verifiers` to `users add --verifiers -`.";
            lines.push(advice.to_owned());
        }
        lines.join("\n")
    }
}

fn names_of(members: &BTreeSet<Member>) -> Vec<String> {
    members.iter().map(ToString::to_string).collect()
}
