//! `acl import`: turns Casbin files into rules and roles. No client gets a right that the files do not give it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use liftbridge_auth::{CHANGED_RULES_MAX, Member, Rule, Target};
use liftbridge_client::{Access, AccessChanged};
use liftbridge_policy_file::{Conversion, ConvertibleModel, Unconverted};
use serde::Serialize;

use super::list::{RuleView, rule_table};
use crate::arguments::ConnectionArguments;
use crate::commands::changed::{lines, warn_of_servers_behind};
use crate::failure::Failure;
use crate::output::Output;
use crate::secrets::text_of;

/// Where agreed rules and the Go server differ.
const NOTES: [&str; 5] = [
    "Go did not check consumer groups. Consumers now need `acl add USER --allow read --group GROUP`.",
    "Go did not check the subjects of new streams. Creators now need `acl add USER --allow AttachSubject --subject SUBJECT`.",
    "`FetchMetadata` needs no rule: every client with a name may connect, and sees the streams on which it has a right. `Subscribe` and `Publish` include `FetchPartitionMetadata`.",
    "A prefix does not reach the servers' own streams, such as `__activity`. Their readers need rules with the full name.",
    "A server with a policy file ignores these rules. Set `acl mode enforce` before you remove its `tls.client.authz` settings, or it is open to all.",
];

#[derive(Debug, clap::Args)]
pub(crate) struct ImportArguments {
    /// The policy, a CSV file.
    policy: PathBuf,
    /// The model. Possible are Go's own model, roles with `g`, `keyMatch` on the object, a named root, and `eft`.
    #[arg(long, value_name = "FILE")]
    model: PathBuf,
    /// Only show the rules and roles. This needs no server.
    #[arg(long)]
    dry_run: bool,
    /// Go on although lines cannot be converted. This never passes over a line that may deny something.
    #[arg(long)]
    skip_unconverted: bool,
}

#[derive(Debug, Serialize)]
struct ImportView<'a> {
    imported: bool,
    rules: Vec<RuleView>,
    roles: BTreeMap<&'a str, Vec<String>>,
    unconverted: &'a [Unconverted],
    notes: Vec<&'a str>,
    behind: &'a [String],
}

pub(super) async fn run(
    arguments: &ImportArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let model = ConvertibleModel::read(&text_of(&arguments.model)?);
    let place = arguments.model.display().to_string();
    let model = model.map_err(|error| Failure::BadInput { place, reason: error.to_string() })?;
    let conversion = Conversion::of(&model, &text_of(&arguments.policy)?);
    let obstacle = conversion.obstacle(arguments.skip_unconverted);
    let changed = match obstacle.is_none() && !arguments.dry_run {
        true => apply(&conversion, &connection.connect().await?.access()).await?,
        false => None,
    };
    let rules: Vec<Rule> = conversion.rules.iter().cloned().collect();
    let view = ImportView {
        imported: changed.is_some(),
        rules: rules.iter().map(RuleView::of).collect(),
        roles: conversion
            .roles
            .iter()
            .map(|(role, members)| (&**role, members.iter().map(Member::to_string).collect()))
            .collect(),
        unconverted: &conversion.unconverted,
        notes: conversion.notes.iter().map(String::as_str).chain(NOTES).collect(),
        behind: changed.as_ref().map_or(&[], |changed| &changed.behind),
    };
    output.result(&view, || format!("{}\n\n{}", rule_table(&rules), view.text()))?;
    changed.iter().for_each(warn_of_servers_behind);
    obstacle.map_or(Ok(()), |obstacle| Err(Failure::NotImported { reason: obstacle.to_string() }))
}

impl ImportView<'_> {
    fn text(&self) -> String {
        let roles = self.roles.iter().map(|(role, members)| format!("role `{role}`: {}", members.join(", ")));
        let notes = self.notes.iter().map(|note| format!("note: {note}"));
        let unconverted = self.unconverted.iter().map(|it| format!("line {} is not converted: {}", it.line, it.reason));
        let state = if self.imported { "imported" } else { "not imported" };
        let sum = format!("{state}: {} rules, {} roles", self.rules.len(), self.roles.len());
        lines(&roles.chain(notes).chain(unconverted).chain([sum]).collect::<Vec<_>>())
    }
}

/// Makes the changes, and returns the last one. Denials and roles come first, so that an import that breaks off has
/// allowed nothing that the files deny. It can be run again.
async fn apply(conversion: &Conversion, access: &Access) -> Result<Option<AccessChanged>, Failure> {
    refuse_foreign_roles(conversion, access).await?;
    let (denying, allowing): (Vec<Rule>, Vec<Rule>) = conversion.rules.iter().cloned().partition(|rule| rule.denies);
    let mut last = None;
    for rules in denying.chunks(CHANGED_RULES_MAX) {
        last = Some(access.add_rules(rules, None).await?);
    }
    for (role, members) in &conversion.roles {
        last = Some(access.put_role(role, &Vec::from_iter(members.iter().cloned()), &[]).await?);
    }
    for rules in allowing.chunks(CHANGED_RULES_MAX) {
        last = Some(access.add_rules(rules, None).await?);
    }
    Ok(last)
}

/// If the cluster uses a role's name for something else, the members of each would get the rights of the other.
async fn refuse_foreign_roles(conversion: &Conversion, access: &Access) -> Result<(), Failure> {
    if conversion.roles.is_empty() {
        return Ok(());
    }
    let (roles, rules) = (access.roles().await?, access.rules(None, None).await?.rules);
    for (name, members) in &conversion.roles {
        let target = Target::Role(name.clone());
        let mut present = roles.iter().filter(|role| role.name == **name).flat_map(|role| &role.members);
        let is_foreign = |rule: &Rule| rule.target == target && !rule.denies && !conversion.rules.contains(rule);
        if present.any(|member| !members.contains(member)) || rules.iter().any(is_foreign) {
            let reason =
                format!("the cluster has a role `{name}` with other members or rules: rename it in the policy");
            return Err(Failure::NotImported { reason });
        }
    }
    Ok(())
}
