//! The calls that change the registry, and the questions about its settings.

use liftbridge_schemas::confluent::ConfigJson;
use liftbridge_schemas::{Change, Code, Mode, Outcome, RegistryError};
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, json_of_version, latest_version, version_named};
use super::{Answered, no_such_call};

#[derive(Deserialize)]
struct ModeJson {
    mode: Option<String>,
}

pub(super) async fn register(call: &Call, subject: &str) -> Answered<Value> {
    let entry = call.caller.register(&call.broker, call.registration(subject)?).await?;
    let mut json = json_of_version(&entry);
    if call.format_for(&entry.schema).is_some() {
        json = call.formatted(&call.view(None).await?, &entry.schema, json).await?;
    }
    Ok(json!(json))
}

pub(super) async fn delete(call: &Call, subject: &str, named: Option<&str>) -> Answered<Value> {
    let is_permanent = call.flag("permanent");
    let version = match named.map(version_named).transpose()? {
        Some(None) => {
            let view = call.view(Some(subject)).await?;
            Some(latest_version(&view, subject, call.deleted_by("permanent"))?.at.version)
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
    let subject = subject.filter(|name| !name.is_empty());
    let configure = |config| {
        call.caller.change_schemas(&call.broker, Change::Configure { subject: subject.map(str::to_owned), config })
    };
    let answer = match method {
        "GET" => ConfigJson::of(call.view(subject).await?.config(subject, call.flag("defaultToGlobal"))?),
        "PUT" => {
            let config = call.body::<ConfigJson>()?.config()?;
            configure(Some(config.clone())).await?;
            // The answer has the other settings too, if the client may read them.
            let stored = call.view(None).await.ok().and_then(|view| view.config(subject, false).ok());
            ConfigJson::of(stored.unwrap_or(config)).as_change()
        }
        "DELETE" => {
            let own = call.view(subject).await?.config(subject, false).map_err(nothing_to_delete)?;
            configure(None).await?;
            ConfigJson::of(own)
        }
        _ => return Err(no_such_call()),
    };
    Ok(json!(answer))
}

pub(super) async fn mode(call: &Call, method: &str, subject: Option<&str>) -> Answered<Value> {
    let subject = subject.filter(|name| !name.is_empty());
    let (mode, answer) = match method {
        "GET" => {
            let mode = call.view(subject).await?.mode(subject, call.flag("defaultToGlobal"))?;
            return Ok(json!({ "mode": mode.name() }));
        }
        "PUT" => {
            let mode = Mode::named(&call.body::<ModeJson>()?.mode.unwrap_or_default())?;
            (Some(mode), mode)
        }
        "DELETE" => (None, call.view(subject).await?.mode(subject, false).map_err(nothing_to_delete)?),
        _ => return Err(no_such_call()),
    };
    let change = Change::SetMode { subject: subject.map(str::to_owned), mode, is_forced: call.flag("force") };
    call.caller.change_schemas(&call.broker, change).await?;
    Ok(json!({ "mode": answer.name() }))
}

/// Confluent's clients expect the code of a missing subject.
fn nothing_to_delete(error: RegistryError) -> RegistryError {
    match error.code {
        Code::NoConfig | Code::NoMode => Code::NoSubject.because(error.text),
        _ => error,
    }
}
