//! The calls of Confluent's REST API that reading and copying a registry need.

use std::collections::BTreeSet;

use liftbridge_schemas::confluent::{ConfigJson, ReferenceJson, SchemaJson, guid_text};
use liftbridge_types::{RegisteredSchema, SchemaName, SubjectVersion};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::connection::{RegistryClient, RegistryFailure};

const WITH_DELETED: &str = "deleted=true";

/// How many items a further page of a list asks for, and the most pages.
const PAGE_ITEMS: usize = 1000;
const PAGES_MAX: usize = 1000;

impl RegistryClient {
    /// The schema with this name, and its versions that are not deleted.
    ///
    /// # Errors
    /// When the registry does not answer, or refuses. That also holds for the other calls.
    pub async fn schema(&self, name: &SchemaName) -> Result<Option<RegisteredSchema>, RegistryFailure> {
        let found: Option<SchemaJson> = match name {
            SchemaName::Id(id) => self.get(&["schemas", "ids", &id.to_string()], "").await?,
            SchemaName::Guid(guid) => self.get(&["schemas", "guids", &guid_text(*guid)], "").await?,
            SchemaName::Version(at) => {
                self.get(&["subjects", &at.subject, "versions", &at.version.to_string()], WITH_DELETED).await?
            }
            _ => self.get(&["subjects", name.subject().unwrap_or_default(), "versions", "latest"], "").await?,
        };

        let Some(found) = found else { return Ok(None) };
        let id = match name {
            SchemaName::Id(id) => Some(*id),
            SchemaName::Guid(guid) if found.id.is_none() => {
                let ids: Option<Vec<Value>> = self.get(&["schemas", "guids", &guid_text(*guid), "ids"], "").await?;
                ids.and_then(|ids| ids.first()?["id"].as_i64()?.try_into().ok())
            }
            _ => None,
        };

        let mut registered = found.into_registered(id).map_err(RegistryFailure::new)?;
        if name.subject().is_none() {
            let path = ["schemas", "ids", &registered.id.to_string(), "versions"];
            let versions: Vec<ReferenceJson> = self.get(&path, "").await?.unwrap_or_default();
            registered.versions = versions.into_iter().map(ReferenceJson::target).collect();
        }
        Ok(Some(registered))
    }

    /// All subjects, sorted.
    ///
    /// # Errors
    /// See [`Self::schema`].
    pub async fn subjects(&self) -> Result<Vec<String>, RegistryFailure> {
        let first = self.call(Method::GET, &["subjects"], WITH_DELETED, None).await?;
        self.with_further_pages(first, &["subjects"], WITH_DELETED).await
    }

    /// The whole list, sorted. A registry may cut a list without saying so, so this asks until nothing new comes.
    async fn with_further_pages<T: DeserializeOwned + Ord>(
        &self,
        mut page: Vec<T>,
        path: &[&str],
        query: &str,
    ) -> Result<Vec<T>, RegistryFailure> {
        let mut all = BTreeSet::new();
        for _ in 0..PAGES_MAX {
            let count_before = all.len();
            all.extend(page);
            if all.len() == count_before {
                return Ok(all.into_iter().collect());
            }
            let query = format!("offset={}&limit={PAGE_ITEMS}&{query}", all.len());
            page = self.get(path, query.trim_end_matches('&')).await?.unwrap_or_default();
        }
        Err(RegistryFailure::new(format_args!("a list of the registry has more than {PAGES_MAX} pages")))
    }

    /// The numbers of a subject's versions, ascending.
    ///
    /// # Errors
    /// See [`Self::schema`].
    pub async fn versions(&self, subject: &str, with_deleted: bool) -> Result<Vec<u32>, RegistryFailure> {
        let query = if with_deleted { WITH_DELETED } else { "" };
        let path = ["subjects", subject, "versions"];
        let first = self.get(&path, query).await?.unwrap_or_default();
        self.with_further_pages(first, &path, query).await
    }

    /// The own settings of a subject, or the defaults.
    ///
    /// # Errors
    /// See [`Self::schema`].
    pub async fn config(&self, subject: Option<&str>) -> Result<Option<ConfigJson>, RegistryFailure> {
        let path = Vec::from_iter(["config"].into_iter().chain(subject));
        let own: Option<ConfigJson> = self.get(&path, "").await?;
        // Apicurio answers `NONE` for a subject without a level of its own, although its default applies.
        if subject.is_some() && own.as_ref().is_some_and(ConfigJson::checks_nothing) {
            let applied: Option<ConfigJson> = self.get(&path, "defaultToGlobal=true").await?;
            if applied.is_some_and(|applied| !applied.checks_nothing()) {
                return Ok(None);
            }
        }
        Ok(own)
    }

    /// Changes them.
    ///
    /// # Errors
    /// See [`Self::schema`].
    pub async fn configure(&self, subject: Option<&str>, config: ConfigJson) -> Result<(), RegistryFailure> {
        let path = Vec::from_iter(["config"].into_iter().chain(subject));
        self.call::<Value>(Method::PUT, &path, "", Some(json!(config.as_change()))).await.map(drop)
    }

    /// Adds a version with its id. The subject is in the mode `IMPORT` meanwhile, and has no own mode afterwards.
    ///
    /// # Errors
    /// See [`Self::schema`]. Also when the registry gives it another id.
    pub async fn import(&self, at: &SubjectVersion, schema: &RegisteredSchema) -> Result<(), RegistryFailure> {
        let mode = ["mode", &at.subject];
        let versions = ["subjects", &at.subject, "versions"];
        self.call::<Value>(Method::PUT, &mode, "force=true", Some(json!({ "mode": "IMPORT" }))).await?;
        let id = Some(schema.id);
        let version = Some(at.version.into());
        let guid = schema.guid.map(guid_text);
        let body = json!(SchemaJson { id, version, guid, ..SchemaJson::of(&schema.definition) });
        let added = self.call::<SchemaJson>(Method::POST, &versions, "", Some(body)).await;
        // The mode is reset after a failure too. Otherwise the subject would go on refusing ordinary registrations.
        let reset = self.call::<Value>(Method::DELETE, &mode, "", None).await;
        if added?.id != id {
            return Err(RegistryFailure::new(format!("the registry has not kept the id {} of {at}", schema.id)));
        }
        reset.map(drop)
    }

    /// Deletes a version, but not permanently.
    ///
    /// # Errors
    /// See [`Self::schema`].
    pub async fn delete(&self, at: &SubjectVersion) -> Result<(), RegistryFailure> {
        let path = ["subjects", &at.subject, "versions", &at.version.to_string()];
        self.call::<Value>(Method::DELETE, &path, "", None).await.map(drop)
    }
}
