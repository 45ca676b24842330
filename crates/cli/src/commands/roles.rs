//! `roles`: named sets of users and directory groups, which rules can name as `role:NAME`.

use clap::Subcommand;
use liftbridge_client::{Access, RoleInfo, RoleMember};
use serde::Serialize;

use super::changed;
use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::{Output, table};

#[derive(Debug, Subcommand)]
pub(crate) enum RolesCommand {
    /// Add members to a role. This creates the role if it does not exist.
    Add {
        /// Name of the role.
        #[arg(value_parser = role_name)]
        role: String,
        /// A user, or `group:NAME` for a group of a directory or a token.
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<RoleMember>,
    },
    /// Remove members from a role, or the whole role. Its rules stay.
    #[command(arg = optional_yes())]
    Remove {
        /// Name of the role.
        #[arg(value_parser = role_name)]
        role: String,
        /// A user, or `group:NAME`. Without any, the role is removed.
        #[arg(value_name = "MEMBER")]
        members: Vec<RoleMember>,
    },
    /// Show the roles and their members.
    List,
}

#[derive(Debug, Serialize)]
struct RoleView {
    role: String,
    members: Vec<String>,
}

/// Also accepts the name as rules write it.
fn role_name(text: &str) -> Result<String, liftbridge_auth::InvalidRule> {
    liftbridge_auth::check_name(text.strip_prefix("role:").unwrap_or(text)).map(|name| name.to_string())
}

pub(crate) async fn run(command: &RolesCommand, access: &Access, output: &mut Output) -> Result<(), Failure> {
    let names = |members: &[RoleMember]| members.iter().map(ToString::to_string).collect::<Vec<_>>();
    let (changed, text) = match command {
        RolesCommand::Add { role, members } => (
            access.put_role(role, members, &[]).await?,
            format!("added to role `{role}`: {}", names(members).join(", ")),
        ),
        RolesCommand::Remove { role, members } if members.is_empty() => {
            (access.remove_role(role).await?, format!("removed: role `{role}`"))
        }
        RolesCommand::Remove { role, members } => (
            access.put_role(role, &[], members).await?,
            format!("removed from role `{role}`: {}", names(members).join(", ")),
        ),
        RolesCommand::List => {
            let view = |RoleInfo { name, members, .. }| RoleView { role: name, members: names(&members) };
            let roles: Vec<RoleView> = access.roles().await?.into_iter().map(view).collect();
            let cells = |view: &RoleView| vec![view.role.clone(), view.members.join(", ")];
            return output.result(&roles, || table(&["ROLE", "MEMBERS"], roles.iter().map(cells)));
        }
    };
    changed::report(&changed, &[text], output)
}
