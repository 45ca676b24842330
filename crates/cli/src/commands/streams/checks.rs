//! The checks of a stream against schemas: a warning about them, and how `streams describe` shows them.

use liftbridge_client::{Client, SchemaCheck, SchemaSettings};
use liftbridge_schemas::PartRule;
use serde::Serialize;

use crate::failure;
use crate::known_schemas::KnownSchemas;
use crate::output::table;

/// Warns if the check `plain` lacks a schema that it can use. Unlike a serializer, its publishers register none.
pub(super) async fn warn_of_refusals(client: &Client, stream: &str) {
    let Ok(checks) = client.stream_checks(stream).await else { return };
    let rules = [PartRule::of_values(stream, &checks.value), PartRule::of_keys(stream, &checks.key)];
    for (rule, part) in rules.into_iter().zip([&checks.value, &checks.key]) {
        let Some(rule) = rule.filter(|_| part.check == SchemaCheck::Plain) else { continue };
        if let Err(reason) = KnownSchemas::new(client).give_to(|answers| rule.latest(answers)).await {
            failure::warn(&format!("no message passes this check now: {reason}"));
        }
    }
}

/// The values have the form that `streams alter` accepts.
#[derive(Debug, Serialize)]
pub(super) struct ChecksView {
    check: &'static str,
    subject: String,
    key_check: &'static str,
    key_subject: String,
    failures: &'static str,
    #[serde(skip)]
    is_on: bool,
}

impl ChecksView {
    pub(super) fn of(settings: SchemaSettings) -> Self {
        Self {
            is_on: settings.is_on(),
            check: settings.value.check.name(),
            subject: settings.value.subject,
            key_check: settings.key.check.name(),
            key_subject: settings.key.subject,
            failures: if settings.only_counts { "count" } else { "refuse" },
        }
    }

    /// `None` if nothing is checked.
    pub(super) fn text(&self) -> Option<String> {
        let rows = [
            ["value", self.check, &self.subject, self.failures],
            ["key", self.key_check, &self.key_subject, self.failures],
        ];
        let rows = rows.map(|row| row.map(str::to_owned).to_vec());
        self.is_on.then(|| table(&["PART", "SCHEMA CHECK", "SCHEMA SUBJECT", "FAILURES"], rows))
    }
}
