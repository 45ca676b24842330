//! The calls of Confluent's REST API that reading and copying a registry need.

use std::collections::BTreeSet;

use liftbridge_schemas::confluent::{
    ConfigJson, ReferenceJson, SchemaJson, context_of, context_of_subject, guid_text, parse_guid,
};
use liftbridge_types::{RegisteredSchema, SchemaName, SubjectVersion};
use reqwest::{Method, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::connection::{RegistryClient, RegistryFailure};

const WITH_DELETED: &str = "deleted=true";

/// How many items a further page of a list asks for, and the most pages.
const PAGE_ITEMS: usize = 1000;
const PAGES_MAX: usize = 1000;
/// Where Apicurio cuts its list by default.
const APICURIO_SUBJECTS_MAX: usize = 1000;

impl RegistryClient {
    /// The schema with this name, and its versions that are not deleted.
    ///
    /// # Errors
    /// When the registry does not answer, or refuses. That also holds for the other calls.
    pub async fn schema(&self, name: &SchemaName) -> Result<Option<RegisteredSchema>, RegistryFailure> {
        let mut context = context_of(name).map(str::to_owned);
        let found: Option<SchemaJson> = match name {
            SchemaName::Id(id) | SchemaName::IdInContext { id, .. } => {
                self.get(&["schemas", "ids", &id.to_string()], &query_for(context.as_deref())).await?
            }
            SchemaName::Guid(guid) => self.get(&["schemas", "guids", &guid_text(*guid)], "").await?,
            SchemaName::Version(at) => {
                self.get(&["subjects", &at.subject, "versions", &at.version.to_string()], WITH_DELETED).await?
            }
            _ => self.get(&["subjects", name.subject().unwrap_or_default(), "versions", "latest"], "").await?,
        };

        let Some(found) = found else { return Ok(None) };
        let id = match name {
            SchemaName::Id(id) | SchemaName::IdInContext { id, .. } => Some(*id),
            SchemaName::Guid(guid) if found.id.is_none() => {
                let ids: Option<Vec<Value>> = self.get(&["schemas", "guids", &guid_text(*guid), "ids"], "").await?;
                let ids = ids.unwrap_or_default();
                let chosen = ids.iter().find(|it| it["context"] == self.context().unwrap_or(".")).or(ids.first());
                context = chosen.and_then(|it| it["context"].as_str()).filter(|name| *name != ".").map(str::to_owned);
                chosen.and_then(|it| it["id"].as_i64()?.try_into().ok())
            }
            _ => None,
        };

        let id = found.id.or(id);
        let mut registered = found.into_registered(id).map_err(|error| RegistryFailure::unusable_schema(id, error))?;
        if name.subject().is_none() {
            let path = ["schemas", "ids", &registered.id.to_string(), "versions"];
            let versions: Vec<ReferenceJson> =
                self.get(&path, &query_for(context.as_deref())).await?.unwrap_or_default();
            registered.versions = versions.into_iter().map(ReferenceJson::target).collect();
        }
        let context = context_of(name).or(context.as_deref().filter(|own| Some(*own) != self.context()));
        let references = registered.definition.references.iter_mut().map(|reference| &mut reference.target);
        for at in registered.versions.iter_mut().chain(references) {
            at.subject = self.subject_seen_from(context, &at.subject);
        }
        Ok(Some(registered))
    }

    /// A subject of an answer, as the one who has asked names it: with the context of the question, and without that of
    /// the registry's address.
    fn subject_seen_from(&self, asked_in: Option<&str>, subject: &str) -> String {
        let is_in_address = |own: &str| self.context().is_some_and(|it| it.trim_start_matches('.') == &own[1..]);
        match (context_of_subject(subject), asked_in) {
            (None, Some(context)) if !subject.starts_with(":.:") => format!(":{context}:{subject}"),
            (Some(own), None) if is_in_address(own) => subject[own.len() + 2..].to_owned(),
            _ => subject.to_owned(),
        }
    }

    /// All subjects, sorted.
    ///
    /// # Errors
    /// See [`Self::schema`].
    pub async fn subjects(&self) -> Result<Vec<String>, RegistryFailure> {
        let first = self.call(Method::GET, &["subjects"], WITH_DELETED, None).await?;
        let listed: Vec<String> = self.with_further_pages(first, &["subjects"], WITH_DELETED).await?;
        Ok(Vec::from_iter(BTreeSet::from_iter(listed.iter().map(|subject| self.subject_seen_from(None, subject)))))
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
            let is_empty = page.is_empty();
            all.extend(page);
            if !is_empty && all.len() == count_before && count_before == APICURIO_SUBJECTS_MAX {
                return Err(RegistryFailure::new(
                    "the registry lists exactly 1,000 names and has no pages, so the list is probably cut: in Apicurio, \
                     raise `ccompat.max-subjects`",
                ));
            }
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

    /// The own mode of a subject, or the default. `None` also if the registry has no modes.
    ///
    /// # Errors
    /// See [`Self::schema`].
    pub async fn mode(&self, subject: Option<&str>) -> Result<Option<String>, RegistryFailure> {
        let path = Vec::from_iter(["mode"].into_iter().chain(subject));
        match self.get::<Value>(&path, "").await {
            Err(failure) if lacks_call(&failure) || failure.concerns_content() => Ok(None),
            answer => Ok(answer?.and_then(|json| json["mode"].as_str().map(str::to_owned))),
        }
    }

    /// Changes it.
    ///
    /// # Errors
    /// See [`Self::schema`].
    pub async fn set_mode(&self, subject: Option<&str>, mode: &str) -> Result<(), RegistryFailure> {
        let path = Vec::from_iter(["mode"].into_iter().chain(subject));
        match self.call::<Value>(Method::PUT, &path, "force=true", Some(json!({ "mode": mode }))).await {
            Err(failure) if lacks_call(&failure) => Err(RegistryFailure::new(format_args!(
                "the registry `{}` has no `PUT /mode`, so it cannot keep the ids that messages name",
                self.url()
            ))),
            answer => answer.map(drop),
        }
    }

    /// Adds a version with its id, and returns the guid that it has there. The subject is in the mode `IMPORT`
    /// meanwhile, and has no own mode afterwards.
    ///
    /// # Errors
    /// See [`Self::schema`]. Also when the registry gives it another id.
    pub async fn import(
        &self,
        at: &SubjectVersion,
        schema: &RegisteredSchema,
    ) -> Result<Option<u128>, RegistryFailure> {
        self.set_mode(Some(&at.subject), "IMPORT").await?;
        let id = Some(schema.id);
        let add = async |guid| {
            let body = SchemaJson { id, version: Some(at.version.into()), guid, ..SchemaJson::of(&schema.definition) };
            self.call::<SchemaJson>(Method::POST, &["subjects", &at.subject, "versions"], "", Some(json!(body))).await
        };
        let added = match add(schema.guid.map(guid_text)).await {
            // Redpanda refuses a request with a member that it does not know.
            Err(failure) if failure.concerns_content() && schema.guid.is_some() => add(None).await,
            added => added,
        };
        // The mode is reset after a failure too. Otherwise the subject would go on refusing ordinary registrations.
        let reset = self.call::<Value>(Method::DELETE, &["mode", &at.subject], "", None).await;
        let added = added?;
        if added.id != id {
            return Err(RegistryFailure::new(format!("the registry has not kept the id {} of {at}", schema.id)));
        }
        reset.map(|_| added.guid.as_deref().and_then(parse_guid))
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

/// Confluent looks for an id in the context of the parameter `subject`.
fn query_for(context: Option<&str>) -> String {
    let url = context.and_then(|name| Url::parse_with_params("query:", [("subject", format!(":{name}:"))]).ok());
    url.as_ref().and_then(Url::query).unwrap_or_default().to_owned()
}

fn lacks_call(failure: &RegistryFailure) -> bool {
    matches!(failure.status, Some(StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED))
}
