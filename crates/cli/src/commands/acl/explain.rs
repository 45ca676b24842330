//! `acl explain`: whether a client may do something, and which rule decides.

use liftbridge_auth::{Action, Kind, Resource, Target};
use liftbridge_client::{AccessExplanation, Asked};
use serde::Serialize;

use super::list::RuleView;
use crate::arguments::ConnectionArguments;
use crate::commands::changed::lines;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct ExplainArguments {
    /// A user, or `anonymous`.
    #[arg(value_name = "USER")]
    target: Target,
    /// One action, such as `Publish`. `acl add --help` lists them.
    #[arg(value_parser = action)]
    action: Action,
    /// `stream:NAME`, `group:NAME`, `subject:NAME` or `cluster`. A bare name is of the action's usual kind.
    resource: String,
    /// A group that the user has in a directory or a token. Repeat it for several.
    #[arg(long, value_name = "GROUP")]
    group_of: Vec<String>,
}

#[derive(Debug, Serialize)]
struct ExplanationView<'a> {
    allowed: bool,
    rule: Option<RuleView>,
    nearest: Option<RuleView>,
    notes: &'a [String],
}

fn action(name: &str) -> Result<Action, &'static str> {
    Action::named(name).ok_or("name one action, such as `Publish` or `Subscribe`: `acl add --help` lists them")
}

fn resource(action: Action, text: &str) -> Result<Resource<'_>, Failure> {
    match (Resource::parse(text), action.kinds()[0]) {
        (Some(resource), _) if action.kinds().contains(&resource.kind) => Ok(resource),
        // `cluster` may also be the name of a stream.
        (None | Some(Resource::CLUSTER), kind) if kind != Kind::Cluster => Ok(Resource { kind, name: text }),
        (_, Kind::Cluster) => Err(Failure::usage(format!("the resource of `{action}` is `cluster`"))),
        (_, kind) => Err(Failure::usage(format!("`{action}` acts on a {}, not on `{text}`", kind.name()))),
    }
}

pub(super) async fn run(
    arguments: &ExplainArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let ExplainArguments { target, action, group_of, .. } = arguments;
    let asked = match target {
        Target::User(name) => Asked::User(name, group_of),
        Target::Anonymous if group_of.is_empty() => Asked::Anonymous,
        Target::Anonymous => return Err(Failure::usage("an anonymous client has no groups")),
        _ => {
            return Err(Failure::usage(format!(
                "name one user: `acl list --to {target}` shows the rules of `{target}`"
            )));
        }
    };
    let resource = resource(*action, &arguments.resource)?;
    let explanation = connection.connect().await?.access().explain(asked, *action, resource).await?;
    let AccessExplanation { allowed, rule, nearest, notes, .. } = &explanation;
    let [rule_view, nearest_view] = [rule, nearest].map(|rule| rule.as_ref().map(RuleView::of));
    let answer = if *allowed { "allowed" } else { "denied" };
    let answer = match (rule, nearest) {
        (Some(rule), _) => format!("{answer}: {rule}"),
        (None, Some(nearest)) => format!("{answer}: no rule; nearest: {nearest}"),
        (None, None) => answer.to_owned(),
    };
    let view = ExplanationView { allowed: *allowed, rule: rule_view, nearest: nearest_view, notes };
    output.result(&view, || {
        lines(&[answer].into_iter().chain(notes.iter().map(|note| format!("  {note}"))).collect::<Vec<_>>())
    })?;
    if *allowed { Ok(()) } else { Err(Failure::Denied) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_is_of_the_usual_kind_of_its_action() {
        let read = |action, text| resource(action, text).ok().map(|resource| resource.to_string());
        assert_eq!(read(Action::Publish, "cluster").unwrap(), "stream:cluster");
        assert_eq!(read(Action::JoinConsumerGroup, "billing").unwrap(), "group:billing");
        assert_eq!(read(Action::MoveReplicas, "cluster").unwrap(), "cluster");
        assert_eq!((read(Action::Publish, "group:g"), read(Action::ViewAccess, "orders")), (None, None));
    }
}
