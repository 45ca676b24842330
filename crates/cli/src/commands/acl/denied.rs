//! `acl denied`: merges the denied requests of all servers, and says which rule would allow each.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_auth::{Action, Kind, Named, Resource, Rule, Scope, Target};
use liftbridge_client::{Access, DeniedRequests, Timestamp};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Output, printable, table};
use crate::program::Program;
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct DeniedArguments {
    /// Only requests that came again within this time, such as 1h. The counts begin at each server's start.
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    since: Option<Duration>,
}

#[derive(Debug, Serialize)]
struct DeniedView {
    user: String,
    source: String,
    action: String,
    resource: String,
    count: u64,
    last_at: String,
    /// The rule that denies the requests. No further rule can allow them.
    denied_by: Option<String>,
    /// The command that would allow them.
    allow_with: Option<String>,
}

pub(super) async fn run(
    arguments: &DeniedArguments,
    access: &Access,
    program: Program,
    output: &mut Output,
) -> Result<(), Failure> {
    let age = arguments.since.and_then(|since| i64::try_from(since.as_nanos()).ok()).unwrap_or(i64::MAX);
    let since = Timestamp::from_nanos(values::now().as_nanos().saturating_sub(age).max(0));
    let (mut merged, mut troubles) = (BTreeMap::new(), Vec::new());
    let answers = access.denied(since).await?;
    // The metadata leaves out servers that are down. A caller without `ClusterStatus` cannot learn of those.
    let members = access.status().await.map(|status| status.servers).unwrap_or_default();
    let missing = members.iter().filter(|member| answers.iter().all(|answer| answer.server != member.id));
    troubles.extend(missing.map(|member| format!("`{}`: it is down", member.id)));
    for answer in answers {
        let denied = answer.denied.inspect_err(|error| troubles.push(format!("`{}`: {error}", answer.server)));
        for DeniedRequests { user, source, action, resource, count, last_at, rule, .. } in denied.unwrap_or_default() {
            let (sum, latest) = merged.entry((user, source, resource, action, rule)).or_insert((0_u64, last_at));
            (*sum, *latest) = (sum.saturating_add(count), last_at.max(*latest));
        }
    }
    let mut views = Vec::new();
    for ((user, source, resource, action, denied_by), (count, last_at)) in merged {
        let target = if source == "anonymous" { Target::Anonymous } else { Target::User(user.as_str().into()) };
        let command = allowing(target, &action, &resource).filter(|_| denied_by.is_none());
        let (allow_with, last_at) = (command.map(|it| format!("{} {it}", program.name)), values::time_text(last_at));
        views.push(DeniedView { user, source, action, resource, count, last_at, denied_by, allow_with });
    }
    if troubles.is_empty() || !views.is_empty() {
        output.result(&views, || text(&views))?;
    }
    if troubles.is_empty() { Ok(()) } else { Err(Failure::Incomplete { troubles: troubles.join("; ") }) }
}

fn text(views: &[DeniedView]) -> String {
    if views.is_empty() {
        return "no request was denied since the servers started".to_owned();
    }
    let cells = |view: &DeniedView| {
        let DeniedView { user, source, action, resource, count, last_at, denied_by, .. } = view;
        let reason = denied_by.as_deref().unwrap_or("no rule");
        [user, source, action, resource, &count.to_string(), last_at, reason].map(str::to_owned).into()
    };
    let mut text = table(&["USER", "SOURCE", "ACTION", "RESOURCE", "COUNT", "LAST", "REASON"], views.iter().map(cells));
    let mut commands: Vec<&str> = views.iter().filter_map(|view| view.allow_with.as_deref()).collect();
    commands.sort_unstable();
    commands.dedup();
    if !commands.is_empty() {
        text += &format!("\n\nThese commands would allow them. Run only those that you want:\n{}", commands.join("\n"));
    }
    text
}

/// The command that allows exactly this request. Clients choose the names, so a name must never become a prefix, an
/// option or a command of the shell. `None` if no rule can have the names, or a terminal cannot show them.
fn allowing(target: Target, action: &str, resource: &str) -> Option<String> {
    let (action, Resource { kind, name }) = (Action::named(action)?, Resource::parse(resource)?);
    let scope = Scope::new(kind, Named::Name(name.into()));
    let target = Rule { target, scope, denies: false, actions: action.into() }.checked().ok()?.target.to_string();
    let target = quoted(&if target.starts_with('-') { format!("user:{target}") } else { target });
    let resource = match kind {
        Kind::Cluster => "--cluster".to_owned(),
        _ => format!("--{}={}{}", kind.name(), quoted(name), if name.contains('*') { " --literal" } else { "" }),
    };
    Some(format!("acl add {target} --allow {action} {resource}")).filter(|command| printable(command) == *command)
}

/// The text as one word of a shell. Backslashes stand outside the quotes, because fish reads them inside too.
fn quoted(text: &str) -> String {
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:/@".contains(&byte)) {
        return text.to_owned();
    }
    let escaped = |it: char| if matches!(it, '\'' | '\\') { format!("'\\{it}'") } else { it.to_string() };
    format!("'{}'", text.chars().map(escaped).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_a_client_stay_names_in_the_command() {
        let join = |user: &str, group: &str| {
            allowing(Target::User(user.into()), "JoinConsumerGroup", &format!("group:{group}"))
        };
        let command =
            |user: &str, group: &str| Some(format!("acl add {user} --allow JoinConsumerGroup --group={group}"));
        assert_eq!(join("ada", "billing"), command("ada", "billing"));
        assert_eq!(join("everybody", "*"), command("user:everybody", "'*' --literal"));
        assert_eq!(join("--cluster", "a'; $(b)\\"), command("user:--cluster", r"'a'\''; $(b)'\\''"));
        assert_eq!((join("ada", "a\nb"), join("ada", "\u{202e}a")), (None, None));
    }
}
