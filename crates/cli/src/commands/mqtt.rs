//! `mqtt`: lists the sessions of MQTT's clients, and ends them.

use clap::Subcommand;
use liftbridge_client::{Client, MqttSession};
use serde::Serialize;
use serde_json::json;

use crate::confirmation::TerminalConfirmationArguments;
use crate::failure::Failure;
use crate::output::{Output, printable, table};
use crate::values::rough_time;

const COLUMNS: [&str; 7] = ["CLIENT", "USER", "SERVER", "FILTERS", "LAG", "MISSED", "EXPIRES IN"];

#[derive(Debug, Subcommand)]
pub(crate) enum MqttCommand {
    /// List sessions, with their topic filters and their lag.
    ///
    /// The lag counts offsets, including those of other topics. The figures are those of the session's last save.
    Sessions {
        /// Only sessions whose user or client id contains this text.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
    },
    /// End a session: close its connection, publish its will, and forget its subscriptions.
    Kick {
        /// Its client id.
        #[arg(id = "session", value_name = "CLIENT_ID")]
        client_id: String,
        /// Its user, if the client has logged in.
        #[arg(long, value_name = "USER")]
        of: Option<String>,
        #[command(flatten)]
        confirmation: TerminalConfirmationArguments,
    },
}

#[derive(Debug, Serialize)]
struct ListView {
    count: u64,
    sessions: Vec<SessionView>,
}

#[derive(Debug, Serialize)]
struct SessionView {
    client_id: String,
    user: Option<String>,
    server: Option<String>,
    filters: Vec<String>,
    filter_count: u64,
    lag: Option<u64>,
    missed: u64,
    expires_in_seconds: Option<u64>,
    trouble: Option<String>,
}

pub(super) async fn run(command: &MqttCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        MqttCommand::Sessions { find } => {
            let listed = client.list_mqtt_sessions(find.as_deref().unwrap_or_default()).await?;
            let sessions = listed.sessions.into_iter().map(SessionView::of).collect();
            let view = ListView { count: listed.count, sessions };
            output.result(&view, || view.text())
        }
        MqttCommand::Kick { client_id, of, confirmation } => {
            confirmation.confirm(&format!("end the session of `{client_id}`, with the messages that wait for it"))?;
            client.kick_mqtt_session(of.as_deref(), client_id).await?;
            output.result(&json!({ "kicked": client_id }), || format!("ended the session of `{client_id}`"))
        }
    }
}

impl ListView {
    fn text(&self) -> String {
        let mut lines = vec![table(&COLUMNS, self.sessions.iter().map(SessionView::cells))];
        for SessionView { client_id, trouble, .. } in &self.sessions {
            lines.extend(trouble.iter().map(|trouble| printable(&format!("`{client_id}` waits: {trouble}"))));
        }
        if self.count > self.sessions.len() as u64 {
            lines.push(format!("{} of {} sessions: narrow the list with --find", self.sessions.len(), self.count));
        }
        lines.join("\n")
    }
}

impl SessionView {
    fn of(session: MqttSession) -> Self {
        Self {
            client_id: session.client_id,
            user: session.user,
            server: session.server,
            filters: session.filters,
            filter_count: session.filter_count,
            lag: session.lag,
            missed: session.missed,
            expires_in_seconds: session.expires_in.map(|time| time.as_secs()),
            trouble: session.trouble,
        }
    }

    fn cells(&self) -> Vec<String> {
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let filters = match self.filter_count.saturating_sub(self.filters.len() as u64) {
            0 => self.filters.join(", "),
            more => format!("{} and {more} more", self.filters.join(", ")),
        };
        vec![
            self.client_id.clone(),
            or_dash(self.user.clone()),
            or_dash(self.server.clone()),
            filters,
            self.lag.map_or_else(|| "unknown".to_owned(), |lag| lag.to_string()),
            self.missed.to_string(),
            or_dash(self.expires_in_seconds.map(rough_time)),
        ]
    }
}
