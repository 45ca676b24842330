//! `users`: the users that the cluster stores. Passwords never reach a server: this program sends verifiers.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use liftbridge_auth::{ITERATIONS, ITERATIONS_DEFAULT, check_name};
use liftbridge_client::{InvalidRule, InvalidVerifier, UserInfo, UserWrite, Verifiers, new_verifiers};
use serde::Serialize;

use super::changed;
use crate::arguments::ConnectionArguments;
use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::{Output, printable, table};
use crate::secrets::{self, NewPasswordArguments};

#[derive(Debug, Subcommand)]
pub(crate) enum UsersCommand {
    /// Add a user. It has no rights until a rule names it.
    Add {
        /// Name of the user.
        #[arg(value_parser = user_name, required_unless_present = "verifiers")]
        name: Option<String>,
        #[command(flatten)]
        password: NewPasswordArguments,
        /// Add the users in this file of `users export --verifiers` or `users hash`; `-` is standard input.
        #[arg(long, value_name = "FILE", conflicts_with_all = ["name", "new_password_file"])]
        verifiers: Option<PathBuf>,
    },
    /// Set a password. Tokens and clients with the old one stop working.
    Passwd {
        /// Name of the user. Without it, --user changes its own password, which needs no right.
        name: Option<String>,
        #[command(flatten)]
        password: NewPasswordArguments,
    },
    /// Remove a user. Its rules and roles stay, because a certificate may have the same name.
    #[command(arg = optional_yes())]
    Remove {
        /// Name of the user.
        name: String,
    },
    /// Show the users.
    List,
    /// Print a line for a server's file of users. This needs no server.
    Hash {
        /// Name of the user.
        #[arg(value_parser = user_name)]
        name: String,
        #[command(flatten)]
        password: NewPasswordArguments,
        /// Work for one guess of the password. Use the servers' `auth.scram.iterations`.
        #[arg(long, value_name = "COUNT", default_value_t = ITERATIONS_DEFAULT,
            value_parser = clap::value_parser!(u32).range(i64::from(*ITERATIONS.start())..=i64::from(*ITERATIONS.end())))]
        iterations: u32,
    },
    /// Print all users for `users add --verifiers` at another cluster. Only for superusers.
    Export {
        /// Confirm that the output has the verifiers, with which its reader can guess passwords.
        #[arg(long, required = true)]
        verifiers: bool,
    },
}

#[derive(Debug, Serialize)]
struct UserView {
    user: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    verifiers: Option<String>,
}

impl UserView {
    fn all(users: Vec<UserInfo>) -> Vec<Self> {
        users.into_iter().map(|it| Self { user: it.name, verifiers: it.verifiers.map(|it| it.expose()) }).collect()
    }

    /// The name is not escaped, because programs read the line. Names have no control characters.
    fn line(&self) -> String {
        format!("{}:{}\n", self.user, self.verifiers.as_deref().unwrap_or_default())
    }
}

fn user_name(text: &str) -> Result<String, String> {
    match check_name(text).map_err(|error: InvalidRule| error.to_string())? {
        name if name.contains(':') => Err("a user with a `:` in its name could not log in by password".to_owned()),
        name => Ok(name.to_string()),
    }
}

pub(crate) async fn run(
    command: &UsersCommand,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    match command {
        UsersCommand::Add { name: Some(name), password, .. } => {
            put(name, password, UserWrite::Create, connection, output).await
        }
        UsersCommand::Add { verifiers, .. } => {
            add_exported(verifiers.as_deref().expect("clap requires a name or a file"), connection, output).await
        }
        UsersCommand::Passwd { name: Some(name), password } => {
            put(name, password, UserWrite::Replace, connection, output).await
        }
        UsersCommand::Passwd { name: None, password } => {
            let (user, old) = connection.credentials.user_and_password()?;
            let access = connection.anonymous_builder()?.connect_for_login().await?.access();
            access.change_password(&user, &old, &password.read(&user)?).await?;
            let text = printable(&format!("changed: password of `{user}`"));
            output.result(&UserView { user, verifiers: None }, || text)
        }
        UsersCommand::Remove { name } => {
            let changed = connection.connect().await?.access().remove_user(name).await?;
            changed::report(&changed, &[format!("removed: user `{name}`")], output)
        }
        UsersCommand::List => {
            let users = UserView::all(connection.connect().await?.access().users().await?);
            output.result(&users, || table(&["USER"], users.iter().map(|view| vec![view.user.clone()])))
        }
        UsersCommand::Hash { name, password, iterations } => {
            let verifiers = Some(new_verifiers(&password.read(name)?, *iterations).expose());
            let view = UserView { user: name.clone(), verifiers };
            output.result(&view, || view.line())
        }
        UsersCommand::Export { .. } => {
            let users = UserView::all(connection.connect().await?.access().export_users().await?);
            output.result(&users, || users.iter().map(UserView::line).collect())
        }
    }
}

async fn put(
    name: &str,
    password: &NewPasswordArguments,
    write: UserWrite,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let access = connection.connect().await?.access();
    let iterations = access.who_am_i().await?.scram_iterations;
    let changed = access.put_user(name, &new_verifiers(&password.read(name)?, iterations), write).await?;
    let what = if write == UserWrite::Create { "added: user" } else { "changed: password of" };
    changed::report(&changed, &[format!("{what} `{name}`")], output)
}

/// Adds one user after the other, and ends at the first one that is refused.
async fn add_exported(path: &Path, connection: &ConnectionArguments, output: &mut Output) -> Result<(), Failure> {
    let users = exported(&secrets::text_of(path)?)
        .map_err(|reason| Failure::BadInput { place: path.display().to_string(), reason })?;
    let access = connection.connect().await?.access();
    for (name, verifiers) in users {
        let changed = access.put_user(&name, &verifiers, UserWrite::Create).await?;
        changed::report(&changed, &[format!("added: user `{name}`")], output)?;
    }
    Ok(())
}

/// Reads lines `NAME:VERIFIERS`. An error does not repeat the line, which may have a password.
fn exported(text: &str) -> Result<Vec<(String, Verifiers)>, String> {
    let user = |(number, line): (usize, &str)| {
        let read = || {
            let (name, rest) = line.split_at(line.rfind(":SCRAM-")?);
            Some((check_name(name).ok()?.to_string(), rest[1..].parse().ok()?))
        };
        read().ok_or_else(|| format!("line {number}: behind a name and a colon, {InvalidVerifier}"))
    };
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty() && !line.starts_with('#'));
    let users: Vec<_> = lines.map(user).collect::<Result<_, _>>()?;
    if users.is_empty() { Err("it has no user".to_owned()) } else { Ok(users) }
}

#[cfg(test)]
mod tests {
    use liftbridge_client::Password;

    use super::*;

    #[test]
    fn exported_users_are_read_again_and_a_wrong_line_is_not_repeated() {
        let verifiers = new_verifiers(&Password::new("pencil").unwrap(), 4096);
        let line = UserView { user: "a:b".to_owned(), verifiers: Some(verifiers.expose()) }.line();
        assert_eq!(exported(&format!("# users\r\n\r\n{line}")).unwrap(), [("a:b".to_owned(), verifiers)]);
        let error = exported(&format!("{line}bob:hunter2")).unwrap_err();
        assert!(error.starts_with("line 2:") && !error.contains("hunter2"), "{error}");
    }
}
