//! The subjects of the registry, and their versions.

use liftbridge_schemas::RegistryError;
use liftbridge_schemas::confluent::SchemaJson;
use liftbridge_types::{SchemaName, SubjectVersion};
use serde_json::{Value, json};

use super::call::{Call, failed};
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
    let level = async {
        let config = call.caller.registry(&call.broker, name.subject()).await?.config(name.subject(), true)?;
        Ok::<_, RegistryError>(config.level.unwrap_or_default().name())
    };
    let level = if name.subject().is_some() { level.await.ok() } else { None };
    let versions = found.versions.iter().map(|at| json!({ "subject": at.subject, "version": at.version }));
    Ok(json!({
        "id": found.id, "type": found.definition.schema_type.name(), "text": found.definition.text, "level": level,
        "references": SchemaJson::of(&found.definition).references.unwrap_or_default(),
        "versions": Vec::from_iter(versions),
    }))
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
