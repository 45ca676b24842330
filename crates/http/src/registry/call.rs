//! One request to the registry: its client, its parameters and its body.

use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use liftbridge_broker::Broker;
use liftbridge_gate::Caller;
use liftbridge_schemas::confluent::{SchemaJson, guid_text, parse_guid, without_default_context};
use liftbridge_schemas::{
    ClientLibrary, Code, Deleted, Entry, Imported, Registration, RegistryError, Stored, TEXT_BYTES_MAX, TextFormat,
    View, WantedVersion,
};
use liftbridge_types::SchemaType;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::{Answered, Failure};
use crate::context::Api;
use crate::login::Requester;
use crate::publish::{RequestBody, SmallBody};

/// In JSON, the text of a schema can be several times as long.
const BODY_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;

/// A request whose client has logged in.
pub(super) struct Call {
    pub(super) broker: Broker,
    pub(super) caller: Caller,
    parameters: Vec<(String, String)>,
    library: ClientLibrary,
    body: SmallBody,
}

/// The members of a request that change the tags within a schema.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TagChanges {
    schema_tags_to_add: Option<Vec<IgnoredAny>>,
    schema_tags_to_remove: Option<Vec<IgnoredAny>>,
    propagate_schema_tags: Option<bool>,
}

impl TagChanges {
    fn are_asked_for(&self) -> bool {
        self.propagate_schema_tags == Some(true)
            || [&self.schema_tags_to_add, &self.schema_tags_to_remove]
                .into_iter()
                .flatten()
                .any(|tags| !tags.is_empty())
    }
}

impl Call {
    pub(super) async fn new(api: &Api, head: &Parts, body: Body) -> Answered<Self> {
        let requester = Requester::of(head);
        let mut body = RequestBody::new(head, body, api.lifetime.stopping.clone());
        let read = async {
            Ok((api.caller(&requester).await?, body.read_small(requester.gate_session()?, BODY_BYTES_MAX).await?))
        };
        let read: Result<_, crate::refusal::Refusal> = read.await;
        let (client, body) = match read {
            Ok(read) => read,
            Err(refusal) => {
                body.discard().await;
                let is_too_large = refusal.code == crate::refusal::Code::TooLarge;
                return Err(if is_too_large { Code::BadSchema.because(refusal.error).into() } else { refusal.into() });
            }
        };
        let parameters = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        Ok(Self { broker: client.broker, caller: client.gate, parameters, library: library_of(head), body })
    }

    /// A parameter. Empty if it is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.texts(name).last().unwrap_or_default()
    }

    /// A parameter that can be repeated.
    pub(super) fn texts(&self, name: &str) -> impl Iterator<Item = &str> {
        self.parameters.iter().filter(move |(own, _)| own == name).map(|(_, text)| text.as_str())
    }

    /// Whether a parameter is `true`, in any case: Python's client writes `True`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.text(name).eq_ignore_ascii_case("true")
    }

    /// Whether the request means deleted versions too, by the parameter with this name.
    pub(super) fn deleted_by(&self, name: &str) -> Deleted {
        if self.flag(name) { Deleted::Included } else { Deleted::Excluded }
    }

    /// The part of a list that `offset` and `limit` name. A limit below 1 is none.
    pub(super) fn page<T>(&self, all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        all.skip(self.offset()).take(self.limit())
    }

    pub(super) fn offset(&self) -> usize {
        self.text("offset").parse().unwrap_or(0)
    }

    pub(super) fn limit(&self) -> usize {
        self.text("limit").parse().ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
    }

    pub(super) fn body<T: DeserializeOwned>(&self) -> Answered<T> {
        serde_json::from_slice(self.body.text()).map_err(|error| {
            let text = format!("the body is not the JSON of this call: {:.300}", error.to_string());
            Failure::plain(StatusCode::BAD_REQUEST, text)
        })
    }

    /// The schema in the body. Clients send 0 or -1 for an id that they do not choose.
    pub(super) fn registration(&self, subject: &str) -> Answered<Registration> {
        let mut json: SchemaJson = self.body()?;
        if self.body::<TagChanges>()?.are_asked_for() {
            return Err(Code::BadSchema
                .because("this registry does not change tags: write them into the schema")
                .into());
        }
        let imported = json.id.filter(|id| *id > 0).map(|id| Imported {
            id,
            version: json.version.and_then(|version| version.try_into().ok()).filter(|version| *version > 0),
            guid: json.guid.as_deref().and_then(parse_guid),
            needs_mode: true,
        });
        let version = match json.version {
            Some(number @ 1..) if imported.is_none() => WantedVersion::Number(number.try_into().unwrap_or(u32::MAX)),
            Some(-1) if imported.is_none() => WantedVersion::Latest,
            Some(..-1) => return Err(Code::BadVersion.because("a version is a number from 1, or -1").into()),
            _ => WantedVersion::Any,
        };
        json.schema.get_or_insert_default();
        let mut definition = json.take_definition()?;
        // An empty object ends the metadata or the rules, which a missing one would inherit.
        for (text, sent) in [(&mut definition.metadata, &json.metadata), (&mut definition.rule_set, &json.rule_set)] {
            if sent.as_object().is_some_and(serde_json::Map::is_empty) {
                *text = sent.to_string();
            }
        }
        for reference in &mut definition.references {
            reference.target.subject = without_default_context(&reference.target.subject).to_owned();
        }
        Ok(Registration {
            subject: subject.to_owned(),
            definition,
            normalizes: self.flag("normalize"),
            imported,
            version,
            library: self.library,
        })
    }

    /// The schema in the body of a call that stores nothing.
    pub(super) fn question(&self, subject: &str) -> Answered<Registration> {
        Ok(Registration { imported: None, version: WantedVersion::Any, ..self.registration(subject)? })
    }

    /// The form in which the client needs a schema. `None` if the stored text serves.
    pub(super) fn format_for(&self, stored: &Stored) -> Option<TextFormat> {
        match (stored.definition.schema_type, self.text("format")) {
            (SchemaType::Protobuf, "serialized") => Some(TextFormat::Serialized),
            (SchemaType::Protobuf, _)
                if self.library == ClientLibrary::Go && stored.definition.text.contains("map_entry") =>
            {
                Some(TextFormat::Stored)
            }
            (SchemaType::Avro, "resolved") => Some(TextFormat::Resolved),
            _ => None,
        }
    }

    /// Runs one job for the client in the compute pool.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, RegistryError> + Send + 'static,
    ) -> Answered<T> {
        Ok(self.broker.schemas().compute(Some(self.caller.owner()), job).await?)
    }

    pub(super) async fn view(&self, subject: Option<&str>) -> Answered<View> {
        Ok(self.caller.registry(&self.broker, subject).await?)
    }

    /// A schema in the form that the parameter `format` names.
    pub(super) async fn formatted(
        &self,
        view: &View,
        stored: &Arc<Stored>,
        mut json: SchemaJson,
    ) -> Answered<SchemaJson> {
        if stored.definition.schema_type == SchemaType::Protobuf && self.text("format") == "ignore_extensions" {
            return Err(Code::BadSchema.because("this registry does not have the format `ignore_extensions`").into());
        }
        if let Some(format) = self.format_for(stored) {
            let library = self.library;
            let view = view.clone();
            let stored = Arc::clone(stored);
            json.schema = Some(self.compute(move || view.text_for(&stored, format, library)).await?);
        }
        Ok(json)
    }
}

/// Older releases of Confluent's clients name only the library that makes their requests.
fn library_of(head: &Parts) -> ClientLibrary {
    let named = head.headers.get("confluent-client-version").or(head.headers.get("user-agent"));
    match named.and_then(|value| value.to_str().ok()?.split('/').next()) {
        Some("go" | "Go-http-client") => ClientLibrary::Go,
        Some("javascript" | "axios") => ClientLibrary::Node,
        _ => ClientLibrary::Other,
    }
}

pub(super) fn json_of_schema(stored: &Stored) -> SchemaJson {
    SchemaJson { id: Some(stored.id), guid: Some(guid_text(stored.guid)), ..SchemaJson::of(&stored.definition) }
}

pub(super) fn json_of_version(Entry { at, is_deleted, schema }: &Entry) -> SchemaJson {
    let subject = Some(at.subject.clone());
    let version = Some(at.version.into());
    SchemaJson { subject, version, deleted: is_deleted.then_some(true), ..json_of_schema(schema) }
}

/// `None` is the latest one.
pub(super) fn version_named(text: &str) -> Answered<Option<u32>> {
    match text.parse::<i32>() {
        Ok(version @ 1..) => Ok(Some(version.unsigned_abs())),
        _ if matches!(text, "latest" | "-1") => Ok(None),
        _ => Err(Code::BadVersion.because("a version is a number from 1, or `latest`").into()),
    }
}

/// For the calls that still know a subject when all its versions are deleted.
pub(super) fn latest_version(view: &View, subject: &str, deleted: Deleted) -> Result<Entry, RegistryError> {
    view.version(subject, None, Deleted::Included)?;
    view.version(subject, None, deleted).map_err(|_| Code::NoVersion.because("all versions of the subject are deleted"))
}
