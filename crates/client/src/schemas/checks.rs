//! How a stream checks its messages against schemas.

use std::collections::HashMap;

use liftbridge_proto::v1::{self, set_check_request::Stream};
use liftbridge_types::{SchemaCheck, SchemaSettings, TopicConfigs};
use tonic::Code;

use crate::client::Client;
use crate::cluster::SchemasClient;
use crate::convert::create_stream_request;
use crate::error::{CallError, CreateStreamError, SchemaError};
use crate::streams::NewStream;

/// The checks of a new stream, or those that change.
///
/// A message that does not fit fails with [`PublishError::BadRequest`](crate::PublishError::BadRequest). With a
/// [`StreamProducer`](crate::StreamProducer), so do the other messages of its batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct CheckChanges(HashMap<String, String>);

impl CheckChanges {
    /// No change.
    pub fn new() -> Self {
        Self::default()
    }

    /// Any settings that are [stored as topic configs](crate::SettingDefinition::stored_config), as checks are. An
    /// empty value removes its setting. A server refuses a config that it does not know.
    pub fn of_configs(configs: &TopicConfigs) -> Self {
        Self(configs.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// What the stream asks of values.
    pub fn check(self, check: SchemaCheck) -> Self {
        self.with(SchemaSettings::CHECK, check.name())
    }

    /// The subject of values, `%-value` by default. `%` is the stream, and `@` the full name of the record.
    pub fn subject(self, subject: impl Into<String>) -> Self {
        self.with(SchemaSettings::SUBJECT, subject)
    }

    /// What the stream asks of keys.
    pub fn key_check(self, check: SchemaCheck) -> Self {
        self.with(SchemaSettings::KEY_CHECK, check.name())
    }

    /// The subject of keys, `%-key` by default.
    pub fn key_subject(self, subject: impl Into<String>) -> Self {
        self.with(SchemaSettings::KEY_SUBJECT, subject)
    }

    /// Whether a message that does not fit is stored, and only counted. By default it is refused.
    pub fn only_count(self, only_counts: bool) -> Self {
        self.with(SchemaSettings::FAILURES, if only_counts { "count" } else { "refuse" })
    }

    fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.0.insert(name.to_owned(), value.into());
        self
    }
}

impl Client {
    /// Like [`Self::create_stream`], for a stream that has checks from its first message on.
    ///
    /// # Errors
    /// As for [`Self::create_stream`]. A server without schemas refuses, and creates nothing.
    pub async fn create_checked_stream(
        &self,
        stream: NewStream,
        checks: CheckChanges,
    ) -> Result<(), CreateStreamError> {
        let request = create_stream_request(stream);
        let name = request.name.clone();
        self.set_check(Stream::Created(request), checks).await.map(drop).map_err(|error| match error.code {
            Code::AlreadyExists => CreateStreamError::Exists { name },
            _ => CreateStreamError::Call(error),
        })
    }

    /// The checks of a stream.
    ///
    /// # Errors
    /// When there is no such stream, or no broker answers.
    pub async fn stream_checks(&self, stream: &str) -> Result<SchemaSettings, SchemaError> {
        self.alter_stream_checks(stream, CheckChanges::new()).await
    }

    /// Changes checks of a stream, and returns all of them. Other servers follow within a second.
    ///
    /// # Errors
    /// When there is no such stream, the cluster refuses, or no broker answers.
    pub async fn alter_stream_checks(
        &self,
        stream: &str,
        changes: CheckChanges,
    ) -> Result<SchemaSettings, SchemaError> {
        Ok(self.set_check(Stream::Name(stream.to_owned()), changes).await?)
    }

    pub(crate) async fn set_check(&self, stream: Stream, changes: CheckChanges) -> Result<SchemaSettings, CallError> {
        let request = v1::SetCheckRequest { stream: Some(stream), configs: changes.0 };
        let call = |mut it: SchemasClient, request| async move { it.set_check(request).await };
        let (checks, _) = self.router().call_any(request, call).await?;
        Ok(SchemaSettings::of(&checks.configs.into_iter().collect()))
    }
}
