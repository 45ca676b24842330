//! The subjects of the registry, and their versions.

use axum::body::Body;
use liftbridge_schemas::confluent::SchemaJson;
use liftbridge_schemas::{Deleted, Registration, RegistryError, TEXT_BYTES_MAX};
use liftbridge_types::{SchemaName, SubjectVersion};
use serde_json::{Value, json};

use super::call::{Call, failed, read};
use crate::refusal::{Code, Refusal};

/// The subjects after the parameter `after`.
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Refusal> {
    let page = call.caller.subjects(&call.broker, call.text("after")).await.map_err(refused)?;
    let has_more = match page.last() {
        Some(last) => !call.caller.subjects(&call.broker, &last.subject).await.map_err(refused)?.is_empty(),
        None => false,
    };
    let rows =
        page.iter().map(|it| json!({ "subject": it.subject, "versions": it.versions, "deleted": it.deleted_versions }));
    Ok(json!({ "subjects": Vec::from_iter(rows), "has_more": has_more }))
}

/// The schema with the parameter `id`, or one version of `subject`.
pub(super) async fn describe(call: &Call<'_>) -> Result<Value, Refusal> {
    let name = match (call.text("id").parse(), call.number("version")?) {
        (Ok(id), _) => SchemaName::Id(id),
        (Err(_), Some(version)) => SchemaName::Version(SubjectVersion::new(call.text("subject"), version)),
        (Err(_), None) => SchemaName::Latest(call.text("subject").to_owned()),
    };
    let found = call.caller.schema(&call.broker, &name).await.map_err(refused)?;
    let subject = name.subject();
    let view = if subject.is_some() { call.caller.registry(&call.broker, subject).await.ok() } else { None };
    let level =
        view.as_ref().and_then(|view| view.config(subject, true).ok()).map(|it| it.level.unwrap_or_default().name());
    let previous = found.versions.first().zip(view).and_then(|(at, view)| {
        let all = view.versions(&at.subject, Deleted::Included).ok()?;
        all.iter().map(|entry| entry.at.version).rfind(|version| *version < at.version)
    });
    let versions = found.versions.iter().map(|at| json!({ "subject": at.subject, "version": at.version }));
    Ok(json!({
        "id": found.id, "type": found.definition.schema_type.name(), "text": found.definition.text, "level": level,
        "previous": previous,
        "metadata": found.definition.metadata,
        "rules": found.definition.rule_set,
        "references": SchemaJson::of(&found.definition).references.unwrap_or_default(),
        "versions": Vec::from_iter(versions),
    }))
}

/// Adds the schema in the body to the parameter `subject`.
pub(super) async fn register(call: &Call<'_>, body: Body) -> Result<Value, Refusal> {
    let subject = call.text("subject");
    // A client without any right to the subject must not make the server hold a large body.
    call.caller.registry(&call.broker, Some(subject)).await.map_err(refused)?;
    let definition = read::<SchemaJson>(body, 2 * TEXT_BYTES_MAX).await?.take_definition().map_err(refused)?;
    let entry = call.caller.register(&call.broker, Registration::new(subject, definition)).await.map_err(refused)?;
    Ok(json!({ "id": entry.schema.id, "version": entry.at.version }))
}

/// A page shows its login form only after a 401.
fn refused(error: RegistryError) -> Refusal {
    match error.code {
        liftbridge_schemas::Code::NoLogin => Refusal::new(Code::Unauthorized, error.text),
        liftbridge_schemas::Code::Denied => Refusal::new(Code::Forbidden, error.text),
        liftbridge_schemas::Code::Unavailable => Refusal::unavailable(error.text),
        _ => failed(error),
    }
}
