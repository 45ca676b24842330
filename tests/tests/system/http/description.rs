//! Holds answers against the OpenAPI description. It knows only the keywords that describe answers there.

use std::sync::LazyLock;

use hyper::Method;
use serde_json::Value;

use super::client::{Answer, get};
use super::{Site, list, text};

static DESCRIPTION: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("../../../../crates/http/src/openapi.json")).unwrap());

/// Asserts that the description has the status, the type and the body of an answer, if it has the operation.
pub(super) fn check_answer(method: &Method, path: &str, answer: &Answer) {
    let template = match path.strip_prefix("/v1/streams/").and_then(|rest| rest.split_once('/')) {
        Some((_, rest)) => format!("/v1/streams/{{stream}}/{rest}"),
        None => match path.strip_prefix("/v1/queues/") {
            Some(rest) => format!("/v1/queues/{{queue}}{}", rest.trim_start_matches(|letter| letter != '/')),
            None => path.to_owned(),
        },
    };
    let Some(operation) = DESCRIPTION["paths"][template].get(method.as_str().to_lowercase()) else { return };
    let response = operation["responses"].get(answer.status.to_string());
    let response = resolved(response.unwrap_or_else(|| panic!("the status is not described: {answer:?}")));
    let Some(content) = response.get("content") else { return assert_eq!(answer.body, "", "{answer:?}") };
    let media_type = answer.header("content-type").and_then(|header| header.split(';').next()).unwrap_or_default();
    let content = content.get(media_type).unwrap_or_else(|| panic!("the type is not described: {answer:?}"));
    if media_type == "application/json" {
        check(&content["schema"], &serde_json::from_str(&answer.body).unwrap());
    }
}

/// Asserts that a value fits the schema with this name.
pub(super) fn check_named(name: &str, value: &Value) {
    check(DESCRIPTION["components"]["schemas"].get(name).unwrap(), value);
}

fn resolved(item: &Value) -> &Value {
    item.get("$ref").map_or(item, |target| DESCRIPTION.pointer(&text(target)[1..]).unwrap())
}

fn check(schema: &Value, value: &Value) {
    let schema = resolved(schema);
    let is_of = |name: &Value| match text(name) {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "number" => value.is_number(),
        "integer" => value.is_i64() && value.as_i64() >= schema["minimum"].as_i64(),
        other => other == "null" && value.is_null(),
    };
    let has_type = match schema.get("type") {
        Some(Value::Array(names)) => names.iter().any(is_of),
        name => name.is_none_or(is_of),
    };
    let is_listed = schema.get("enum").is_none_or(|choices| list(choices).contains(value));
    let is_complete =
        schema.get("required").is_none_or(|names| list(names).iter().all(|name| value.get(text(name)).is_some()));
    assert!(has_type && is_listed && is_complete, "{value} does not fit {schema}");
    for element in value.as_array().into_iter().flatten() {
        check(&schema["items"], element);
    }
    for (name, member) in value.as_object().into_iter().flatten() {
        let described = schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]);
        assert!(*described != false, "`{name}` of {value} is not described");
        check(described, member);
    }
}

#[tokio::test]
async fn the_server_has_the_description_and_accepts_its_examples() {
    let site = Site::start(1).await;
    let served = get(&site.server, "/openapi.json").send().await;
    let served: Value = serde_json::from_str(&served.assert_status(200).body).unwrap();
    let mut example_count = 0;
    for (path, item) in served["paths"].as_object().unwrap() {
        let Some(rest) = path.strip_prefix("/v1/streams/{stream}/publish") else { continue };
        for (media_type, content) in item["post"]["requestBody"]["content"].as_object().unwrap() {
            let Some(example) = content.get("example") else { continue };
            let body = example.as_str().map_or_else(|| example.to_string(), str::to_owned);
            site.publish(rest, body).header("content-type", media_type).send().await.json(200);
            example_count += 1;
        }
    }
    assert!(example_count > 0);
}
