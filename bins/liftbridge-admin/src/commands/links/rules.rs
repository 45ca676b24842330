//! `links rules`: the rights that clients would lack here after a failover.

use std::collections::BTreeSet;

use liftbridge_auth::{CHANGED_RULES_MAX, Member, Target};
use liftbridge_client::{Client, LinkRules};
use serde_json::json;

use crate::commands::acl::{RuleView, rule_table};
use crate::failure::{Failure, warn};
use crate::output::{Output, printable};

/// Whether the missing rules and roles are added, or only shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Apply,
    DryRun,
}

pub(super) async fn run(client: &Client, link: &str, mode: Mode, output: &mut Output) -> Result<(), Failure> {
    let LinkRules { mut rules, mut roles, .. } = client.links().rules(link).await?;
    let access = client.access();
    let own_rules = access.rules(None, None).await?.rules;
    let own_roles = access.roles().await?;
    let own_users = access.users().await?;

    let of_rules =
        rules.iter().filter_map(|rule| if let Target::User(name) = &rule.target { Some(name) } else { None });
    let of_roles =
        roles.values().flatten().filter_map(|member| if let Member::User(name) = member { Some(name) } else { None });
    let mut users = BTreeSet::from_iter(of_rules.chain(of_roles).map(ToString::to_string));
    users.retain(|name| own_users.iter().all(|user| user.name != *name));

    // A role with more rights here gets no members. They would gain rights that they do not have in the source.
    let wider = own_rules.iter().filter(|rule| !rule.denies && !rules.contains(rule));
    let wider = BTreeSet::from_iter(
        wider.filter_map(|rule| if let Target::Role(name) = &rule.target { Some(&**name) } else { None }),
    );
    rules.retain(|rule| !own_rules.contains(rule));
    roles.retain(|name, members| {
        members.retain(|member| !own_roles.iter().any(|own| own.name == *name && own.members.contains(member)));
        !members.is_empty()
    });
    for (name, _) in roles.extract_if(.., |name, _| wider.contains(name.as_str())) {
        warn(&printable(&format!("the role `{name}` has other rights here, so it gets no members from the source")));
    }

    let applies = mode == Mode::Apply;
    if applies {
        // The rules come first, so that no new member has a role without its denials.
        rules.sort_by_key(|rule| !rule.denies);
        for some in rules.chunks(CHANGED_RULES_MAX) {
            access.add_rules(some, None).await?;
        }
        for (name, members) in &roles {
            access.put_role(name, members, &[]).await?;
        }
    }

    let roles = Vec::from_iter(
        roles.iter().map(|(name, members)| (name, Vec::from_iter(members.iter().map(ToString::to_string)))),
    );
    let views = Vec::from_iter(rules.iter().map(RuleView::of));
    let named = roles.iter().map(|(name, members)| json!({ "name": name, "members": members }));
    output.result(
        &json!({ "applied": applies, "rules": views, "roles": Vec::from_iter(named), "users": users }),
        || {
            let mut lines = vec![if rules.is_empty() { "No rule is missing.".to_owned() } else { rule_table(&rules) }];
            lines
                .extend(roles.iter().map(|(name, members)| printable(&format!("role {name}: {}", members.join(", ")))));
            lines.extend(users.iter().map(|name| printable(&format!("`{name}` has no password here"))));
            if !rules.is_empty() || !roles.is_empty() {
                lines.push(if applies { "Added." } else { "`--apply` adds the rules and roles." }.to_owned());
            }
            lines.join("\n")
        },
    )
}
