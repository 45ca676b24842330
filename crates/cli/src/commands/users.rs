//! `users`: the users that the cluster stores. Passwords never reach a server: this program sends verifiers.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use liftbridge_auth::{ITERATIONS, ITERATIONS_DEFAULT, OVERLAPS, check_name};
use liftbridge_client::{Access, InvalidRule, InvalidVerifier, UserInfo, UserWrite, Verifiers, new_verifiers};
use serde::Serialize;

use super::changed;
use crate::arguments::ConnectionArguments;
use crate::confirmation::optional_yes;
use crate::failure::{Failure, warn};
use crate::output::{Output, printable, table};
use crate::secrets::{self, NewPasswordArguments};
use crate::values;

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
    /// Set a password. Tokens and clients with the old one stop working, at once or after --overlap.
    Passwd {
        /// Name of the user. Without it, --user changes its own password, which needs no right.
        name: Option<String>,
        #[command(flatten)]
        password: NewPasswordArguments,
        /// Keep the old password and its connections for this long, such as `10m`. At most 7 days.
        #[arg(long, value_name = "DURATION", value_parser = overlap, requires = "name")]
        overlap: Option<Duration>,
        /// Take a new salt and the servers' iterations. Retries of an old SCRAM password then count as guesses.
        #[arg(long, requires = "name", conflicts_with = "overlap")]
        new_salt: bool,
    },
    /// End the old password of `users passwd --overlap` now.
    EndOverlap {
        /// Name of the user.
        name: String,
    },
    /// Remove a user. Its rules and roles stay, because a certificate may have the same name.
    #[command(arg = optional_yes())]
    Remove {
        /// Name of the user.
        name: String,
    },
    /// Show the users, and until when their old passwords are valid.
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

#[derive(Debug, Default, Serialize)]
struct UserView {
    user: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    verifiers: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    overlap_ends_at: Option<String>,
}

impl UserView {
    fn all(users: Vec<UserInfo>) -> Vec<Self> {
        let view = |user: UserInfo| Self {
            user: user.name,
            verifiers: user.verifiers.map(|it| it.expose()),
            overlap_ends_at: user.overlap_ends_at.map(values::time_text),
        };
        users.into_iter().map(view).collect()
    }

    fn table(users: &[Self]) -> String {
        if users.iter().all(|view| view.overlap_ends_at.is_none()) {
            return table(&["USER"], users.iter().map(|view| vec![view.user.clone()]));
        }
        let row = |view: &Self| vec![view.user.clone(), view.overlap_ends_at.clone().unwrap_or_default()];
        table(&["USER", "OLD PASSWORD UNTIL"], users.iter().map(row))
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

fn overlap(text: &str) -> Result<Duration, String> {
    let overlap = values::duration(text).map_err(|error| error.to_string())?;
    OVERLAPS.contains(&overlap).then_some(overlap).ok_or_else(|| "an overlap lasts from 1 second to 7 days".to_owned())
}

pub(crate) async fn run(
    command: &UsersCommand,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    match command {
        UsersCommand::Add { name: Some(name), password, .. } => {
            let access = connection.connect().await?.access();
            let changed =
                access.put_user(name, &next_verifiers(&access, name, password).await?, UserWrite::Create).await?;
            changed::report(&changed, &[format!("added: user `{name}`")], output)
        }
        UsersCommand::Add { verifiers, .. } => {
            add_exported(verifiers.as_deref().expect("clap requires a name or a file"), connection, output).await
        }
        UsersCommand::Passwd { name: Some(name), password, overlap, new_salt } => {
            let access = connection.connect().await?.access();
            let verifiers = match new_salt {
                true => new_verifiers(&password.read(name)?, access.who_am_i().await?.scram_iterations),
                false => next_verifiers(&access, name, password).await?,
            };
            let (changed, rest) = match overlap {
                Some(overlap) => (access.rotate_password(name, &verifiers, *overlap).await?, ", with an overlap"),
                None => (access.put_user(name, &verifiers, UserWrite::Replace).await?, ""),
            };
            changed::report(&changed, &[format!("changed: password of `{name}`{rest}")], output)
        }
        UsersCommand::EndOverlap { name } => {
            let changed = connection.connect().await?.access().end_overlap(name).await?;
            changed::report(&changed, &[format!("ended: old password of `{name}`")], output)
        }
        UsersCommand::Passwd { name: None, password, .. } => {
            let (user, old) = connection.credentials.user_and_password()?;
            let access = connection.anonymous_builder()?.connect_for_login().await?.access();
            access.change_password(&user, &old, &password.read(&user)?).await?;
            let text = printable(&format!("changed: password of `{user}`"));
            output.result(&UserView { user, ..UserView::default() }, || text)
        }
        UsersCommand::Remove { name } => {
            let changed = connection.connect().await?.access().remove_user(name).await?;
            changed::report(&changed, &[format!("removed: user `{name}`")], output)
        }
        UsersCommand::List => {
            let users = UserView::all(connection.connect().await?.access().users().await?);
            output.result(&users, || UserView::table(&users))
        }
        UsersCommand::Hash { name, password, iterations } => {
            let verifiers = Some(new_verifiers(&password.read(name)?, *iterations).expose());
            let view = UserView { user: name.clone(), verifiers, ..UserView::default() };
            output.result(&view, || view.line())
        }
        UsersCommand::Export { .. } => {
            let users = UserView::all(connection.connect().await?.access().export_users().await?);
            output.result(&users, || users.iter().map(UserView::line).collect())
        }
    }
}

/// Reads the password, and gives it the salts that the name has had.
async fn next_verifiers(access: &Access, name: &str, password: &NewPasswordArguments) -> Result<Verifiers, Failure> {
    let wanted = access.who_am_i().await?.scram_iterations;
    let verifiers = access.verifiers_for(name, &password.read(name)?).await?;
    let kept = verifiers.first().iterations();
    if kept < wanted {
        warn(&format!(
            "the password keeps its {kept} iterations, and the servers ask for {wanted}: once no program has an old \
             password, set it again with `users passwd --new-salt`"
        ));
    }
    Ok(verifiers)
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
        let line =
            UserView { user: "a:b".to_owned(), verifiers: Some(verifiers.expose()), ..UserView::default() }.line();
        assert_eq!(exported(&format!("# users\r\n\r\n{line}")).unwrap(), [("a:b".to_owned(), verifiers)]);
        let error = exported(&format!("{line}bob:hunter2")).unwrap_err();
        assert!(error.starts_with("line 2:") && !error.contains("hunter2"), "{error}");
    }
}
