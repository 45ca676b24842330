//! `login` and `whoami`: get a token, and see what the cluster knows about the caller.

use liftbridge_client::{Caller, Code, ConnectError};
use serde::Serialize;

use super::changed::lines;
use super::quotas::AppliedView;
use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::{Output, printable};
use crate::values;

#[derive(Serialize)]
struct TokenView<'a> {
    token: &'a str,
    expires_at: String,
}

#[derive(Debug, Serialize)]
struct CallerView {
    user: String,
    source: String,
    superuser: bool,
    groups: Vec<String>,
    roles: Vec<String>,
    mode: &'static str,
    quotas: Vec<AppliedView>,
}

pub(crate) async fn log_in(connection: &ConnectionArguments, output: &mut Output) -> Result<(), Failure> {
    let (user, password) = connection.credentials.user_and_password()?;
    let token = connection.anonymous_builder()?.connect_for_login().await?.access().login(&user, &password).await?;
    let view = TokenView { token: token.expose(), expires_at: values::time_text(token.expires_at()) };
    output.result(&view, || printable(view.token))
}

pub(crate) async fn who_am_i(connection: &ConnectionArguments, output: &mut Output) -> Result<(), Failure> {
    // A client that may do nothing else can still ask who it is.
    let client = match connection.connect().await {
        Err(Failure::Connect(ConnectError::Unreachable { last, .. }))
            if last.code == Code::PermissionDenied
                || (last.is_denied() && connection.credentials.read()?.is_none()) =>
        {
            connection.builder()?.connect_for_login().await?
        }
        connected => connected?,
    };
    let Caller { name, source, superuser, groups, roles, mode, quotas, .. } = client.access().who_am_i().await?;
    let view = CallerView {
        user: name,
        source,
        superuser,
        groups,
        roles,
        mode: mode.name(),
        quotas: AppliedView::all(&quotas),
    };
    output.result(&view, || view.text())
}

impl CallerView {
    fn text(&self) -> String {
        let list = |names: &[String]| if names.is_empty() { "-".to_owned() } else { names.join(", ") };
        let facts = [
            format!("user:    {}{}", self.user, if self.superuser { " (superuser)" } else { "" }),
            format!("source:  {}", self.source),
            format!("groups:  {}", list(&self.groups)),
            format!("roles:   {}", list(&self.roles)),
            format!("mode:    {}", self.mode),
        ];
        format!("{}\n{}", lines(&facts), AppliedView::text(&self.quotas))
    }
}
