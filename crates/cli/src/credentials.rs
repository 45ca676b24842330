//! The options that say who runs a command. An option counts before an environment variable.

use std::env;
use std::fmt;
use std::path::PathBuf;
use std::sync::OnceLock;

use liftbridge_client::{Credentials, Password};

use crate::failure::Failure;
use crate::secrets;

const USER_VARIABLE: &str = "LIFTBRIDGE_USER";
const PASSWORD_VARIABLE: &str = "LIFTBRIDGE_PASSWORD";
const TOKEN_VARIABLE: &str = "LIFTBRIDGE_TOKEN";

#[derive(Debug, clap::Args)]
pub(crate) struct CredentialArguments {
    /// Log in as this user. Without it the environment variable LIFTBRIDGE_USER says who. The password comes from
    /// --password-file, from LIFTBRIDGE_PASSWORD, or from a question at the terminal.
    #[arg(long, short = 'u', global = true, value_name = "USER")]
    user: Option<String>,

    /// File with the password of --user.
    #[arg(long, global = true, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// Log in with a token of `login` or of an OpenID Connect issuer. Other users of this machine can see command
    /// lines, so prefer --token-file or the environment variable LIFTBRIDGE_TOKEN.
    #[arg(long, global = true, value_name = "TOKEN")]
    token: Option<Hidden>,

    /// File with the token.
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,

    /// Send passwords and tokens to other machines without TLS. Only for networks that encrypt by themselves.
    #[arg(long, global = true)]
    pub(crate) plaintext_credentials: bool,

    /// Some commands connect several times, but a pipe or a user answers only once.
    #[arg(skip)]
    known: OnceLock<Option<Credentials>>,

    #[arg(skip)]
    pub(crate) missing_password: MissingPassword,
}

/// What to do if neither a file nor the environment has the password.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MissingPassword {
    #[default]
    Ask,
    Fail,
}

/// A text that debug output does not show.
#[derive(Clone)]
struct Hidden(String);

impl From<String> for Hidden {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl CredentialArguments {
    /// Whether the command line has a user or a token.
    pub(crate) fn are_named(&self) -> bool {
        self.user.is_some() || self.token.is_some() || self.token_file.is_some()
    }

    /// The credentials for every call, if there are any.
    pub(crate) fn read(&self) -> Result<Option<Credentials>, Failure> {
        if let Some(known) = self.known.get() {
            return Ok(known.clone());
        }
        // In the environment a token counts before a user, because `login` makes the first from the second.
        let token = match (&self.user, &self.token, &self.token_file) {
            (None, None, None) if self.password_file.is_none() => variable(TOKEN_VARIABLE)?,
            (_, None, None) => None,
            (None, Some(Hidden(token)), None) => Some(token.clone()),
            (None, None, Some(path)) => Some(secrets::line_of(path)?),
            _ => return Err(Failure::usage("give only one of --user, --token and --token-file")),
        };
        let credentials = match token {
            Some(token) => Some(Credentials::token(token.trim())),
            None if self.user()?.is_none() && self.password_file.is_none() => None,
            None => self.user_and_password().map(|(user, password)| Some(Credentials::password(&user, &password)))?,
        };
        let credentials = credentials.transpose().map_err(Failure::usage)?;
        Ok(self.known.get_or_init(|| credentials).clone())
    }

    fn user(&self) -> Result<Option<String>, Failure> {
        self.user.clone().map_or_else(|| variable(USER_VARIABLE), |user| Ok(Some(user)))
    }

    /// For commands that need both.
    pub(crate) fn user_and_password(&self) -> Result<(String, Password), Failure> {
        let user =
            self.user()?.ok_or_else(|| Failure::usage(format!("name the user with --user or {USER_VARIABLE}")))?;
        let text = match (&self.password_file, variable(PASSWORD_VARIABLE)?) {
            (Some(path), _) => secrets::line_of(path)?,
            (None, Some(text)) => text,
            (None, None) if self.missing_password == MissingPassword::Fail => {
                return Err(Failure::usage(format!("use --password-file or {PASSWORD_VARIABLE}")));
            }
            (None, None) => secrets::ask(&format!("password of `{user}`")).map_err(|error| {
                Failure::usage(format!("cannot ask for the password of `{user}` at a terminal: {error}; use --password-file or {PASSWORD_VARIABLE}"))
            })?,
        };
        Ok((user, Password::new(&text).map_err(Failure::usage)?))
    }
}

/// An empty variable counts as none.
fn variable(name: &str) -> Result<Option<String>, Failure> {
    let value = env::var_os(name).filter(|value| !value.is_empty());
    value.map(|value| value.into_string().map_err(|_| Failure::usage(format!("{name} is not UTF-8")))).transpose()
}
