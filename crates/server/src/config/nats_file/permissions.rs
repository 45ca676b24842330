//! Reads the permissions of users from a nats-server configuration.

use std::sync::Arc;

use liftbridge_nats::{Permissions, SubjectRules};

use super::Result;
use super::setting::Setting;
use crate::config::nats_syntax::Value;

/// Reads `{ publish: …, subscribe: … }`. A missing name allows everything.
pub(super) fn permissions(setting: &Setting<'_>) -> Result<Arc<Permissions>> {
    let mut permissions = Permissions::default();
    setting.each(&mut |setting| {
        match setting.entry.name.as_str() {
            "publish" | "pub" => permissions.publish = rules(setting)?,
            "subscribe" | "sub" => permissions.subscribe = rules(setting)?,
            _ => return Err(setting.refusal()),
        }
        Ok(())
    })?;
    Ok(Arc::new(permissions))
}

/// Reads a list of allowed subjects, or `{ allow: …, deny: … }`.
fn rules(setting: &Setting<'_>) -> Result<SubjectRules> {
    if !matches!(*setting.value()?, Value::Block(_)) {
        return Ok(SubjectRules { allow: Some(setting.subjects()?), deny: Vec::new() });
    }
    let mut rules = SubjectRules::default();
    setting.each(&mut |setting| {
        match setting.entry.name.as_str() {
            "allow" => rules.allow = Some(setting.subjects()?),
            "deny" => rules.deny = setting.subjects()?,
            _ => return Err(setting.refusal()),
        }
        Ok(())
    })?;
    Ok(rules)
}
