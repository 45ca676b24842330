//! The calls that change nothing.

use axum::http::StatusCode;
use liftbridge_auth::Action;
use liftbridge_gate::Need;
use liftbridge_schemas::confluent::{parse_guid, without_default_context};
use liftbridge_schemas::{Code, Deleted, Entry, RegistryError, View};
use liftbridge_types::SchemaName;
use serde_json::{Value, json};

use super::call::{Call, json_of_schema, json_of_version, latest_version, version_named};
use super::{Answer, Answered, Failure, no_such_call};

/// The most bytes of schemas in one list.
const LISTED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The same with their metadata, their rules and the escapes of JSON.
const LIST_BYTES_MAX: usize = 3 * LISTED_BYTES_MAX;

pub(super) fn cluster_id(call: &Call) -> Answered<Value> {
    call.caller.ask(Need::on_cluster(Action::FetchMetadata)).map_err(RegistryError::from)?;
    let id = call.broker.cluster_id();
    Ok(json!({ "scope": { "path": [], "clusters": { "kafka-cluster": id, "schema-registry-cluster": id } }, "id": id }))
}

pub(super) fn server_version(call: &Call) -> Answered<Value> {
    call.caller.ask(Need::on_cluster(Action::FetchMetadata)).map_err(RegistryError::from)?;
    Ok(json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "unknown" }))
}

/// The versions that the parameters of a list allow. Walking them takes long in a large registry.
struct Listing {
    view: View,
    prefix: String,
    with_deleted: bool,
    with_present: bool,
    offset: usize,
    limit: usize,
}

impl Listing {
    async fn of(call: &Call) -> Answered<Self> {
        Ok(Self {
            view: call.view(None).await?,
            // Java's client names all contexts, or the default one, in front of the prefix.
            prefix: call.text("subjectPrefix").trim_start_matches(":*:").trim_start_matches(":.:").to_owned(),
            with_deleted: call.flag("deleted") || call.flag("deletedOnly"),
            with_present: !call.flag("deletedOnly"),
            offset: call.offset(),
            limit: call.limit(),
        })
    }

    fn versions(&self) -> Vec<Entry> {
        let all = self.view.all_after("", self.with_deleted);
        all.filter(|entry| entry.at.subject.starts_with(&self.prefix) && (entry.is_deleted || self.with_present))
            .collect()
    }

    fn latest_versions(&self) -> Vec<Entry> {
        let mut all = self.versions();
        all.reverse();
        all.dedup_by(|older, newer| older.at.subject == newer.at.subject);
        all.reverse();
        all
    }

    fn page(&self, all: Vec<Entry>) -> impl Iterator<Item = Entry> {
        all.into_iter().skip(self.offset).take(self.limit)
    }
}

pub(super) async fn subjects(call: &Call) -> Answered {
    let listing = Listing::of(call).await?;
    let list = move || {
        let mut all = listing.latest_versions();
        all.retain(|it| listing.with_present || listing.view.version(&it.at.subject, None, Deleted::Excluded).is_err());
        Ok(Value::from_iter(listing.page(all).map(|it| it.at.subject)).to_string())
    };
    call.compute(list).await.map(Answer::Text)
}

pub(super) async fn schemas(call: &Call) -> Answered {
    let listing = Listing::of(call).await?;
    let choose = if call.flag("latestOnly") { Listing::latest_versions } else { Listing::versions };
    let list = move || {
        let mut list = String::from("[");
        let mut schema_bytes = 0;
        for entry in listing.page(choose(&listing)) {
            schema_bytes += entry.schema.definition.text.len();
            if schema_bytes > LISTED_BYTES_MAX || list.len() > LIST_BYTES_MAX {
                return Err(Code::OverLimit.because("the list has more than 16 MiB: use `offset` and `limit`"));
            }
            if list.len() > 1 {
                list.push(',');
            }
            list += &json!(json_of_version(&entry)).to_string();
        }
        Ok(list + "]")
    };
    call.compute(list).await.map(Answer::Text)
}

pub(super) async fn by_id(call: &Call, kind: &str, id: &str, part: Option<&str>) -> Answered {
    let name = if kind == "ids" { id.parse().ok().map(SchemaName::Id) } else { parse_guid(id).map(SchemaName::Guid) };
    let name = name.ok_or_else(|| Code::NoSchema.because("that is no id of a schema"))?;
    let view = match part {
        None | Some("schema") => call.caller.registry_with(&call.broker, &name).await?,
        Some(_) => call.view(None).await?,
    };
    let stored = view.schema(&name)?;
    let uses = || view.uses(stored.id, call.deleted_by("deleted")).map(|it| it.at);
    Ok(match part {
        None | Some("schema") => {
            let subject = without_default_context(call.text("subject"));
            let version = view
                .uses(stored.id, Deleted::Included)
                .take_while(|it| *it.at.subject <= *subject)
                .filter(|it| it.at.subject == subject)
                .last();
            let json = version.as_ref().map_or_else(|| json_of_schema(&stored), json_of_version);
            let json = call.formatted(&view, &stored, json).await?;
            if part.is_none() { Answer::Json(json!(json)) } else { Answer::Text(json.schema.unwrap_or_default()) }
        }
        Some("ids") if let SchemaName::Guid(guid) = name => {
            Answer::Json(view.ids_of(guid).map(|id| json!({ "context": ".", "id": id })).collect())
        }
        Some("subjects") => {
            let mut subjects = Vec::from_iter(uses().map(|at| at.subject));
            subjects.dedup();
            Answer::Json(call.page(subjects.into_iter()).collect())
        }
        Some("versions") => {
            Answer::Json(call.page(uses()).map(|at| json!({ "subject": at.subject, "version": at.version })).collect())
        }
        Some(_) => return Err(no_such_call()),
    })
}

pub(super) async fn versions(call: &Call, subject: &str) -> Answered<Value> {
    let only_deleted = call.flag("deletedOnly");
    let deleted = if only_deleted { Deleted::Included } else { call.deleted_by("deleted") };
    let view = call.view(Some(subject)).await?;
    let all = view.versions(subject, deleted)?;
    if call.flag("deletedAsNegative") {
        let signed = |entry: Entry| i64::from(entry.at.version) * if entry.is_deleted { -1 } else { 1 };
        return Ok(call.page(view.versions(subject, Deleted::Included)?.into_iter().map(signed)).collect());
    }
    Ok(call.page(all.iter().filter(|it| it.is_deleted || !only_deleted).map(|it| it.at.version)).collect())
}

pub(super) async fn version(call: &Call, subject: &str, version: &str, part: Option<&str>) -> Answered {
    let version = version_named(version)?;
    let view = call.view(Some(subject)).await?;
    let deleted = call.deleted_by("deleted");
    if part == Some("referencedby") {
        let entry = if version.is_some() {
            view.version(subject, version, Deleted::Included)?
        } else {
            latest_version(&view, subject, deleted)?
        };
        return Ok(Answer::Json(call.page(view.referenced_by(&entry, deleted).into_iter()).collect()));
    }
    let entry = view.version(subject, version, deleted)?;
    let json = call.formatted(&view, &entry.schema, json_of_version(&entry)).await?;
    match part {
        None => Ok(Answer::Json(json!(json))),
        Some("schema") => Ok(Answer::Text(json.schema.unwrap_or_default())),
        Some(_) => Err(no_such_call()),
    }
}

pub(super) async fn by_metadata(call: &Call, subject: &str) -> Answered<Value> {
    let view = call.view(Some(subject)).await?;
    if call.texts("key").count() != call.texts("value").count() {
        return Err(Failure::plain(StatusCode::BAD_REQUEST, "each `key` needs a `value`"));
    }
    let properties = Vec::from_iter(call.texts("key").map(str::to_owned).zip(call.texts("value").map(str::to_owned)));
    let searched = view.clone();
    let subject = subject.to_owned();
    let deleted = call.deleted_by("deleted");
    let entry = call.compute(move || searched.latest_with(&subject, &properties, deleted)).await?;
    Ok(json!(call.formatted(&view, &entry.schema, json_of_version(&entry)).await?))
}

pub(super) async fn look_up(call: &Call, subject: &str) -> Answered<Value> {
    let view = call.view(Some(subject)).await?;
    let asked = call.question(subject)?;
    let searched = view.clone();
    let deleted = call.deleted_by("deleted");
    let entry = call.compute(move || searched.look_up(&asked, deleted)).await?;
    Ok(json!(call.formatted(&view, &entry.schema, json_of_version(&entry)).await?))
}

pub(super) async fn compatibility(call: &Call, subject: &str, version: Option<&str>) -> Answered<Value> {
    let asked = call.question(subject)?;
    let only = match version.map(version_named).transpose()? {
        None => None,
        Some(version) => match call.view(Some(subject)).await?.version(subject, version, Deleted::Excluded) {
            // The first version of a subject is compatible. Build tools ask about it before they register it.
            Err(RegistryError { code: Code::NoSubject, .. }) if version.is_none() => None,
            Err(RegistryError { code: Code::NoSubject, text }) => return Err(Code::NoVersion.because(text).into()),
            found => Some(found?),
        },
    };
    let conflicts = match call.caller.conflicts(&call.broker, asked, only).await {
        Err(RegistryError { code: Code::BadSchema, text }) if call.flag("verbose") => vec![text],
        conflicts => conflicts?,
    };
    Ok(json!({ "is_compatible": conflicts.is_empty(), "messages": conflicts }))
}
