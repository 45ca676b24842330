//! Warns once if the stream's stored keys are not where this command would put them.

use std::time::Duration;

use liftbridge_client::Client;

use crate::failure;

/// Publishing goes on without the warning after this time, and reports a server that does not answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The check for one run of the command.
pub(super) struct KeyCheck<'a> {
    client: &'a Client,
    stream: &'a str,
    is_done: bool,
}

impl<'a> KeyCheck<'a> {
    pub(super) fn new(client: &'a Client, stream: &'a str) -> Self {
        Self { client, stream, is_done: false }
    }

    /// Call it before a message is sent whose key chooses its partition.
    pub(super) async fn run_once(&mut self) {
        if !std::mem::replace(&mut self.is_done, true)
            && let Ok(Ok(Some(warning))) = tokio::time::timeout(TIMEOUT, self.client.check_keys(self.stream)).await
        {
            failure::warn(&warning);
        }
    }
}
