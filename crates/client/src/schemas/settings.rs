//! Which new versions a subject takes.

use liftbridge_proto::v1;

use crate::client::Client;
use crate::cluster::SchemasClient;
use crate::error::SchemaError;

/// The settings of a subject that change. The values have the names of Confluent's registry.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct SubjectChanges(v1::ConfigureSubjectRequest);

impl SubjectChanges {
    /// No change.
    pub fn new() -> Self {
        Self::default()
    }

    /// `BACKWARD`, `FORWARD` or `FULL`, each also with `_TRANSITIVE`, or `NONE`.
    pub fn level(self, level: impl Into<String>) -> Self {
        Self(v1::ConfigureSubjectRequest { level: Some(level.into()), ..self.0 })
    }

    /// `STRICT`, or `LENIENT`: a JSON Schema may add an optional property to an open object.
    pub fn policy(self, policy: impl Into<String>) -> Self {
        Self(v1::ConfigureSubjectRequest { policy: Some(policy.into()), ..self.0 })
    }

    /// `READWRITE`, `READONLY`, `READONLY_OVERRIDE` or `IMPORT`.
    pub fn mode(self, mode: impl Into<String>) -> Self {
        Self(v1::ConfigureSubjectRequest { mode: Some(mode.into()), ..self.0 })
    }

    /// Any settings, as the JSON of Confluent's `PUT /config`, such as `{"normalize": true}`.
    pub fn config_json(self, json: impl Into<String>) -> Self {
        Self(v1::ConfigureSubjectRequest { config_json: Some(json.into()), ..self.0 })
    }

    /// New schemas of all subjects get ids above this one, because another registry has given out the lower ones.
    pub fn reserve_ids_up_to(self, id: i32) -> Self {
        Self(v1::ConfigureSubjectRequest { last_reserved_id: Some(id), ..self.0 })
    }

    /// Goes by the default level and policy again.
    pub fn unset_level(self) -> Self {
        self.level("")
    }

    /// Goes by the default mode again.
    pub fn unset_mode(self) -> Self {
        self.mode("")
    }
}

/// The settings that hold for a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubjectSettings {
    /// See [`SubjectChanges::level`].
    pub level: String,
    /// See [`SubjectChanges::policy`].
    pub policy: String,
    /// See [`SubjectChanges::mode`].
    pub mode: String,
    /// Whether the level is the subject's own. If not, it is the default.
    pub has_own_level: bool,
    /// Whether the mode is the subject's own.
    pub has_own_mode: bool,
    /// The subject's own settings, or the defaults, as the JSON of Confluent's `GET /config`. It is empty if the server
    /// is too old for [`SubjectChanges::config_json`] and [`SubjectChanges::reserve_ids_up_to`], and has ignored them.
    pub own_config_json: String,
}

impl Client {
    /// The settings of a subject, or with `None` the defaults of all subjects.
    ///
    /// # Errors
    /// When the registry does not answer, or is an outside one.
    pub async fn subject_settings(&self, subject: Option<&str>) -> Result<SubjectSettings, SchemaError> {
        self.configure_subject(subject, SubjectChanges::new()).await
    }

    /// Changes them, and returns those that hold afterwards.
    ///
    /// # Errors
    /// When a value is unknown, or the registry cannot be changed.
    pub async fn configure_subject(
        &self,
        subject: Option<&str>,
        changes: SubjectChanges,
    ) -> Result<SubjectSettings, SchemaError> {
        let request = v1::ConfigureSubjectRequest { subject: subject.map(str::to_owned), ..changes.0 };
        let call = |mut it: SchemasClient, request| async move { it.configure_subject(request).await };
        let (v1::SubjectSettings { level, policy, mode, has_own_level, has_own_mode, own_config_json }, _) =
            self.router().call_any(request, call).await?;
        Ok(SubjectSettings { level, policy, mode, has_own_level, has_own_mode, own_config_json })
    }
}
