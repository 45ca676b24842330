//! The rules of access, and what they would decide.

use liftbridge_auth::{Action, Explanation, Identity, Resource, Source};
use liftbridge_gate::Need;
use serde_json::{Value, json};

use super::call::{Call, failed, is_found};
use crate::refusal::Refusal;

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

pub(super) fn decision(call: &Call<'_>) -> Result<Value, Refusal> {
    let resource = Resource::parse(call.text("resource"));
    let resource =
        resource.ok_or_else(|| failed("a resource is `stream:NAME`, `group:NAME`, `subject:NAME` or `cluster`"))?;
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
