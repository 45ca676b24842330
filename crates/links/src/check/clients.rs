//! The part of a check about clients: their rules, roles, passwords and quotas, and the rights of queues.

use std::collections::BTreeSet;
use std::sync::Arc;

use liftbridge_auth::{AccessLists, AccessMode, Action, Member, Rule, Target, shell_word};
use liftbridge_broker::{CopyRight, LinkError, rights_for_copies};
use liftbridge_proto::v1::LinkFact;

use super::LinkCheck;
use super::findings::{Finding, Verdict};
use crate::access::{LinkedResources, SourceAccess, SourceSurvey, is_link, is_renamed};
use crate::facts::{FactKind, fact};
use crate::group_names::queue_label;

impl LinkCheck<'_> {
    pub(super) async fn access_findings(&self, survey: &SourceSurvey) -> Result<Vec<Finding>, LinkError> {
        let source = self.links.source_access(self.link, self.terms.asker).await?;
        let resources = self.links.linked_resources(self.link, &self.streams, survey).await?;
        let state = self.links.local().state(|state| Arc::clone(state.access()));
        let own = AccessLists::of(&state);

        let mut findings = Vec::new();
        if !survey.positions.failure.is_empty() {
            findings.push(Finding::unchecked("some groups", &survey.positions.failure));
        }
        if survey.positions.has_hidden_groups {
            findings.push(self.hidden_groups_finding(&source));
        }
        findings.extend(self.mode_finding(source.mode, state.mode, &own));
        if state.mode == AccessMode::Enforce {
            for stream in self.streams.iter().filter(|stream| is_renamed(stream, self.link)) {
                let stream = stream.name().to_owned();
                let text = format!("`{stream}` has another name in the source, so its rules are not compared");
                findings.push(Finding::public(
                    LinkFact { stream, ..fact(FactKind::RulesNotCompared, text) },
                    Verdict::READY,
                ));
            }
        }
        let Some(lists) = &source.lists else {
            findings.push(Finding::unchecked("rules, users and quotas", source.lack_of_right()));
            return Ok(findings);
        };

        let mut wanted = resources.part_of(lists, source.mode);
        findings.extend(denial_findings(&resources, &wanted, &own));
        // Clusters that are set up alike have the same rules, so most need no narrowing.
        wanted.rules.retain(|rule| !own.rules.contains(rule));
        wanted.rules = resources.narrowed(&wanted.rules)?;
        let mut missing = wanted.missing_in(&own);
        if let Some(login) = &source.login {
            findings.extend(leave_login_out(&mut missing, login, &self.link.name));
        }
        findings.extend(missing_findings(&missing, &self.link.name));
        Ok(findings)
    }

    fn hidden_groups_finding(&self, source: &SourceAccess) -> Finding {
        let login = source.target();
        let text = format!(
            "some groups, queues or cursors are unknown and not copied, because the link lacks a right in the source: \
             run `acl add {login} --allow DescribeConsumerGroups --group '*'` there, and allow it `FetchCursor` on the \
             streams"
        );
        // With `--groups`, the operator wants only some of them.
        let mut sources = self.streams.iter().filter_map(|stream| stream.stored.mirrored.as_ref());
        let wants_all = sources.any(|source| source.options.as_ref().is_none_or(|options| options.groups.is_empty()));
        Finding::new(fact(FactKind::Unknown, text), if wants_all { Verdict::UNKNOWN } else { Verdict::READY })
    }

    fn mode_finding(&self, source_mode: AccessMode, own_mode: AccessMode, own: &AccessLists) -> Option<Finding> {
        let finding =
            |text: &str, verdict| Finding::public(fact(FactKind::AccessModeDiffers, text.to_owned()), verdict);
        match (source_mode, own_mode) {
            (AccessMode::Enforce, AccessMode::Open | AccessMode::Observe) => {
                Some(finding("only the source enforces its rules: run `acl mode enforce` here", Verdict::READY))
            }
            (AccessMode::Open | AccessMode::Observe, AccessMode::Enforce) => {
                let streams = self.streams.iter().map(|stream| stream.name().to_owned()).collect();
                let linked = LinkedResources { streams, groups: BTreeSet::new() };
                let admits_client =
                    |rule: &Rule| !rule.denies && !is_link(&rule.target) && linked.reached_by(rule).next().is_some();
                let verdict = if own.rules.iter().any(admits_client) { Verdict::READY } else { Verdict::NOT_READY };
                Some(finding("only this cluster enforces rules: give each client its rights with `acl add`", verdict))
            }
            _ => None,
        }
    }

    /// The queues on the link's mirrors whose failed jobs would wait for a right of their owner.
    pub(super) async fn queue_owner_findings(&self) -> Vec<Finding> {
        let mirrors = self.streams.iter().filter(|stream| stream.stored.mirrored.is_some());
        let mirrors = BTreeSet::from_iter(mirrors.map(|stream| stream.agreed.name.clone()));
        let mut findings = Vec::new();
        for queue in self.links.broker.queues().all() {
            if !queue.streams.keys().any(|name| mirrors.contains(name)) {
                continue;
            }
            let Some(owner) = queue.owner() else { continue };
            let Err(reason) = self.links.broker.queues().check_owner(&queue).await else { continue };
            let commands = Vec::from_iter(rights_for_copies(&queue).iter().map(|CopyRight { action, stream }| {
                format!("`acl add {} --allow {action} --stream {}`", shell_word(owner.name()), shell_word(stream))
            }));
            let text = format!("queue `{}`: {reason}. All its rights: {}", queue.name, commands.join(", "));
            let group = queue_label(queue.name.as_str());
            findings.push(Finding::new(
                LinkFact { group, ..fact(FactKind::QueueOwnerLacksRight, text) },
                Verdict::NOT_READY,
            ));
        }
        findings
    }
}

/// The rules here that deny a client what the source allows it.
fn denial_findings(resources: &LinkedResources, wanted: &AccessLists, own: &AccessLists) -> Vec<Finding> {
    let denials = BTreeSet::from_iter(own.rules.difference(&wanted.rules).filter(|rule| rule.denies).cloned());
    if denials.is_empty() {
        return Vec::new();
    }
    let here = AccessLists { rules: denials, roles: own.roles.clone(), ..AccessLists::default() }.policy();
    let there = wanted.policy();
    let mut clients = BTreeSet::from_iter(wanted.named_users().into_iter().map(Target::User));
    clients.extend(wanted.rules.iter().map(|rule| rule.target.clone()));

    let mut in_the_way = BTreeSet::new();
    for client in &clients {
        let rights = there.rights_of_target(client);
        for denial in here.rights_of_target(client).rules() {
            let takes_right = |resource| {
                Action::ALL.iter().any(|action| denial.actions.includes(*action) && rights.allows(*action, resource))
            };
            if !in_the_way.contains(denial) && resources.reached_by(denial).any(takes_right) {
                in_the_way.insert(denial.clone());
            }
        }
    }
    Vec::from_iter(in_the_way.iter().map(|rule| {
        let text = format!("the rule `{rule}` here denies what the source allows: remove it with `acl remove`");
        Finding::new(fact(FactKind::RuleDenies, text), Verdict::NOT_READY)
    }))
}

/// The link's own login needs nothing here, unless an application shares it. So what it lacks is one warning.
fn leave_login_out(missing: &mut AccessLists, login: &Arc<str>, link: &str) -> Option<Finding> {
    let before = missing.clone();
    missing.rules.retain(|rule| rule.target != Target::User(Arc::clone(login)));
    missing.roles.retain(|_, members| {
        members.remove(&Member::User(Arc::clone(login)));
        !members.is_empty()
    });
    missing.users.remove(login);
    missing.quotas.retain(|holder, _| holder.user() != Some(&**login));
    if *missing == before {
        return None;
    }
    let text =
        format!("`{login}` is the link's login, and is not set up here: if clients use it, see `links rules {link}`");
    Some(Finding::new(fact(FactKind::LinkLoginMissing, text), Verdict::READY))
}

fn missing_findings(missing: &AccessLists, link: &str) -> Vec<Finding> {
    let mut facts = Vec::new();
    for rule in &missing.rules {
        facts.push(fact(
            FactKind::RuleMissing,
            format!("the rule `{rule}` is missing: run `links rules {link} --apply`"),
        ));
    }
    for (role, members) in &missing.roles {
        for member in members {
            let command = format!("roles add {} {}", shell_word(role), shell_word(&member.to_string()));
            facts.push(fact(
                FactKind::RoleMemberMissing,
                format!("`{member}` lacks the role `{role}`: run `{command}`"),
            ));
        }
    }
    for user in &missing.users {
        let text = format!(
            "the user `{user}` has no password here: run `users export --verifiers` in the source, and give its line \
             to `users add --verifiers -`"
        );
        facts.push(fact(FactKind::UserMissing, text));
    }
    for (holder, quota) in &missing.quotas {
        facts
            .push(fact(FactKind::QuotaMissing, format!("a quota is missing: run `{}`", holder.command_to_set(*quota))));
    }
    facts.into_iter().map(|fact| Finding::new(fact, Verdict::NOT_READY)).collect()
}
