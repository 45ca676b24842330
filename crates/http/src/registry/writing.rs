//! The calls that change the registry, and the questions about its settings.

use liftbridge_schemas::confluent::ConfigJson;
use liftbridge_schemas::{Change, Mode, Outcome};
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, json_of_version, version_named};
use super::{Answered, no_such_call};

#[derive(Deserialize)]
struct ModeJson {
    mode: Option<String>,
}

pub(super) async fn register(call: &Call, subject: &str) -> Answered<Value> {
    let entry = call.caller.register(&call.broker, call.registration(subject)?).await?;
    let mut json = json_of_version(&entry);
    if !call.text("format").is_empty() {
        json = call.formatted(&call.view(None).await?, &entry.schema, json).await?;
    }
    Ok(json!(json))
}

pub(super) async fn delete(call: &Call, subject: &str, named: Option<&str>) -> Answered<Value> {
    let is_permanent = call.flag("permanent");
    let version = match named.map(version_named).transpose()? {
        Some(None) => {
            Some(call.view(Some(subject)).await?.version(subject, None, call.deleted_by("permanent"))?.at.version)
        }
        version => version.flatten(),
    };
    let change = Change::Delete { subject: subject.to_owned(), version, is_permanent };
    Ok(match call.caller.change_schemas(&call.broker, change).await? {
        Outcome::Deleted(versions) if version.is_none() => json!(versions),
        _ => json!(version),
    })
}

pub(super) async fn config(call: &Call, method: &str, subject: Option<&str>) -> Answered<Value> {
    let held = async |with_defaults| -> Answered<ConfigJson> {
        Ok(ConfigJson::of(call.view(subject).await?.config(subject, with_defaults)?))
    };
    let (config, answer) = match method {
        "GET" => return Ok(json!(held(call.flag("defaultToGlobal")).await?)),
        "PUT" => {
            let config = call.body::<ConfigJson>()?.config()?;
            (Some(config), ConfigJson::of(config).as_change())
        }
        "DELETE" => (None, held(false).await?),
        _ => return Err(no_such_call()),
    };
    call.caller.change_schemas(&call.broker, Change::Configure { subject: subject.map(str::to_owned), config }).await?;
    Ok(json!(answer))
}

pub(super) async fn mode(call: &Call, method: &str, subject: Option<&str>) -> Answered<Value> {
    let held = async |with_defaults| -> Answered<Mode> { Ok(call.view(subject).await?.mode(subject, with_defaults)?) };
    let (mode, answer) = match method {
        "GET" => return Ok(json!({ "mode": held(call.flag("defaultToGlobal")).await?.name() })),
        "PUT" => {
            let mode = Mode::named(&call.body::<ModeJson>()?.mode.unwrap_or_default())?;
            (Some(mode), mode)
        }
        "DELETE" => (None, held(false).await?),
        _ => return Err(no_such_call()),
    };
    let change = Change::SetMode { subject: subject.map(str::to_owned), mode, is_forced: call.flag("force") };
    call.caller.change_schemas(&call.broker, change).await?;
    Ok(json!({ "mode": answer.name() }))
}
