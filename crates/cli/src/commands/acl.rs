//! `acl`: the rules that say who may do what, and whether the servers enforce them.

mod change;
mod denied;
mod explain;
mod import;
mod list;

use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use liftbridge_client::AccessMode;
use serde_json::json;

pub(super) use self::list::{RuleView, rule_table};
use super::changed;
use crate::arguments::ConnectionArguments;
use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::Output;
use crate::program::Program;

#[derive(Debug, Subcommand)]
pub(crate) enum AclCommand {
    /// Add one rule for each resource. A rule that denies wins over all that allow.
    #[command(after_long_help = change::actions_help())]
    Add(change::RuleArguments),
    /// Remove rules. Name them exactly as they were added.
    #[command(arg = optional_yes())]
    Remove(change::RuleArguments),
    /// Show the rules.
    List(list::ListArguments),
    /// Say whether a user may do something, and which rule decides. The exit code is 0 only if it may.
    Explain(explain::ExplainArguments),
    /// Show or set what all servers do with the rules.
    Mode {
        /// `open` ignores the rules. `observe` records denials but refuses nothing. `enforce` refuses.
        #[arg(value_parser = PossibleValuesParser::new(["open", "observe", "enforce"]).try_map(|name| AccessMode::named(&name).ok_or("no mode")))]
        mode: Option<AccessMode>,
    },
    /// Show the requests that the servers have denied, or would deny in `enforce`, and the rules that would allow them.
    Denied(denied::DeniedArguments),
    /// Turn the Casbin files of a Go server into rules and roles.
    Import(import::ImportArguments),
}

pub(crate) async fn run(
    command: &AclCommand,
    connection: &ConnectionArguments,
    program: Program,
    output: &mut Output,
) -> Result<(), Failure> {
    match command {
        AclCommand::Add(arguments) | AclCommand::Remove(arguments) => {
            let rules = arguments.rules()?;
            let access = connection.connect().await?.access();
            let (changed, done) = match command {
                AclCommand::Add(_) => (access.add_rules(&rules, None).await?, "added"),
                _ => (access.revoke_rules(&rules, None).await?, "removed"),
            };
            changed::report(&changed, &rules.iter().map(|rule| format!("{done}: {rule}")).collect::<Vec<_>>(), output)
        }
        AclCommand::List(arguments) => list::run(arguments, connection, output).await,
        AclCommand::Explain(arguments) => explain::run(arguments, connection, output).await,
        AclCommand::Mode { mode: None } => {
            let mode = connection.connect().await?.access().who_am_i().await?.mode.name();
            output.result(&json!({ "mode": mode }), || mode.to_owned())
        }
        AclCommand::Mode { mode: Some(mode) } => {
            let changed = connection.connect().await?.access().set_mode(*mode).await?;
            changed::report(&changed, &[format!("set: mode {}", mode.name())], output)
        }
        AclCommand::Denied(arguments) => {
            denied::run(arguments, &connection.connect().await?.access(), program, output).await
        }
        AclCommand::Import(arguments) => import::run(arguments, connection, output).await,
    }
}
