//! Restores users, roles, quotas and rules, in a cluster that has no rules of its own.

use liftbridge_auth::{AccessChange, AccessMode, AccessState, UserWrite};
use liftbridge_metadata_raft::Command;

use crate::errors::ArchiveCallError;
use crate::node::Node;

/// So many rules or members fit into one command.
const ITEMS_MAX: usize = 50;

/// Returns a note for the operator. Users that exist keep their passwords.
pub(super) async fn restore(node: &Node, old: &AccessState) -> Result<Option<String>, ArchiveCallError> {
    let present = node.member.metadata.state().access().clone();
    let changes = changes(old, &present);
    if changes.is_empty() {
        return Ok(None);
    }
    if !present.rules.is_empty() {
        return Ok(Some("users, roles, quotas and rules are left out, because this cluster has rules".to_owned()));
    }
    for change in changes {
        node.member.agreement.reach(Command::ChangeAccess(Box::new(change))).await?;
    }
    let (users, rules) = (old.users.len(), old.rules.len());
    let mode = if old.mode == AccessMode::Enforce { ". The rules are enforced" } else { "" };
    Ok(Some(format!("{users} users and {rules} rules are restored{mode}")))
}

fn changes(old: &AccessState, present: &AccessState) -> Vec<AccessChange> {
    let mut changes = Vec::new();
    for (name, user) in old.users.iter().filter(|(name, _)| !present.users.contains_key(*name)) {
        changes.push(AccessChange::PutUser {
            name: name.clone(),
            verifiers: user.verifiers.clone(),
            write: UserWrite::Create,
        });
    }
    for (name, members) in old.roles.iter() {
        let put =
            |added: &[_]| AccessChange::PutRole { name: name.clone(), added: added.to_vec(), removed: Vec::new() };
        changes.extend(members.is_empty().then(|| put(&[])));
        changes.extend(Vec::from_iter(members.iter().cloned()).chunks(ITEMS_MAX).map(put));
    }
    changes.extend(old.quotas.iter().map(|(holder, quota)| AccessChange::PutQuota(holder.clone(), *quota)));
    let add = |rules: &[_]| AccessChange::AddRules { rules: rules.to_vec(), if_version: None };
    changes.extend(Vec::from_iter(old.rules.iter().cloned()).chunks(ITEMS_MAX).map(add));
    // A restore never makes a cluster more open.
    if old.mode != present.mode && old.mode != AccessMode::Open && present.mode != AccessMode::Enforce {
        changes.push(AccessChange::SetMode(old.mode));
    }
    changes
}
