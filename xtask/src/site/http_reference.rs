//! Keeps `docs/reference/http-api.md` equal to the OpenAPI description that the server hands out.

use std::fs;

use serde_json::Value;

use crate::workspace::root;

const INTRODUCTION: &str = "\
# HTTP API

This page is generated from the OpenAPI description that each server has at `/openapi.json`. Begin with the
[guide to HTTP](../http.md). The [schema registry](../schemas.md) has Confluent's REST API on the same port.
";
const METHODS: [&str; 5] = ["get", "post", "put", "patch", "delete"];

fn page(api: &Value) -> String {
    let mut page = format!("{INTRODUCTION}\n## Requests\n");
    for (path, item) in members(&api["paths"]) {
        for method in METHODS.into_iter().filter(|method| item[method].is_object()) {
            page += &format!("\n### {} {path}\n\n{}", method.to_uppercase(), request(api, item, &item[method]));
        }
    }
    page += "\n## Bodies\n";
    for (name, schema) in members(&api["components"]["schemas"]) {
        page += &format!("\n### {name}\n\n{}\n", format!("Type: {}. {}", type_of(schema), about(schema)).trim_end());
        page += &table("field | type | meaning", &fields(schema, ""));
    }
    page
}

fn request(api: &Value, path_item: &Value, operation: &Value) -> String {
    let mut section = format!("{}. {}", text(&operation["summary"]), about(operation)).trim_end().to_owned() + "\n";
    let mut parameters = Vec::new();
    for parameter in elements(&path_item["parameters"]).chain(elements(&operation["parameters"])) {
        let parameter = resolved(api, parameter);
        let name = format!("`{}` in the {}", text(&parameter["name"]), text(&parameter["in"]));
        parameters.push([name, type_of(&parameter["schema"]), about(parameter)]);
    }
    section += &table("parameter | type | meaning", &parameters);
    for (media_type, body) in members(&operation["requestBody"]["content"]) {
        section += &format!("\nBody as `{media_type}`: {}.\n", type_of(&body["schema"]));
        section += &table("field | type | meaning", &fields(&body["schema"], ""));
    }
    let mut statuses = Vec::new();
    let mut answer_fields = Vec::new();
    for (status, response) in members(&operation["responses"]) {
        let response = resolved(api, response);
        let schema = &response["content"]["application/json"]["schema"];
        let body = if schema.is_null() { String::new() } else { type_of(schema) };
        statuses.push([status.clone(), body, about(response)]);
        if status.starts_with('2') {
            answer_fields.extend(fields(schema, ""));
        }
    }
    section
        + &table("status | JSON | meaning", &statuses)
        + &table("field of the answer | type | meaning", &answer_fields)
}

/// A row for each field of a schema, also for those of nested objects that have no name.
fn fields(schema: &Value, prefix: &str) -> Vec<[String; 3]> {
    let mut rows = Vec::new();
    for inner in alternatives(schema).chain(elements(&schema["allOf"])).chain(schema.get("items")) {
        rows.extend(fields(inner, prefix));
    }
    for (name, field) in members(&schema["properties"]) {
        let is_required = elements(&schema["required"]).any(|required| required == name);
        let required = if is_required { " (required)" } else { "" };
        rows.push([format!("`{prefix}{name}`{required}"), type_of(field), about(field)]);
        rows.extend(fields(field, &format!("{prefix}{name}.")));
    }
    rows
}

fn type_of(schema: &Value) -> String {
    if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
        return format!("[{name}](#{})", name.to_lowercase());
    }
    if let Some(item) = schema.get("items") {
        return format!("list of {}", type_of(item));
    }
    if schema["allOf"].is_array() {
        return Vec::from_iter(elements(&schema["allOf"]).map(type_of)).join(" and ");
    }
    let mut kinds =
        Vec::from_iter(elements(&schema["enum"]).chain(schema.get("const")).map(|it| format!("`{}`", text(it))));
    if kinds.is_empty() {
        kinds.extend(elements(&schema["type"]).chain(schema.get("type").filter(|it| it.is_string())).map(text));
    }
    if kinds.is_empty() {
        kinds.extend(alternatives(schema).map(type_of));
    }
    let mut shown = if kinds.is_empty() { "any".to_owned() } else { kinds.join(" or ") };
    shown.extend(schema.get("maximum").map(|maximum| format!(", at most {maximum}")));
    shown.extend(schema.get("default").map(|default| format!(", `{}` by default", text(default))));
    shown
}

fn table(header: &str, rows: &[[String; 3]]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let line = |row: &[String; 3]| format!("| {} |\n", row.each_ref().map(|cell| cell.replace('|', "\\|")).join(" | "));
    format!("\n| {header} |\n|---|---|---|\n{}", String::from_iter(rows.iter().map(line)))
}

fn resolved<'a>(api: &'a Value, value: &'a Value) -> &'a Value {
    value["$ref"].as_str().and_then(|path| api.pointer(path.strip_prefix('#')?)).unwrap_or(value)
}

fn about(value: &Value) -> String {
    value["description"].as_str().unwrap_or_default().replace('\n', " ")
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn alternatives(schema: &Value) -> impl Iterator<Item = &Value> {
    elements(&schema["oneOf"]).chain(elements(&schema["anyOf"]))
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn elements(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

#[test]
fn the_page_follows_the_openapi_description() {
    let api = serde_json::from_slice(&fs::read(root().join("crates/http/src/openapi.json")).unwrap()).unwrap();
    let path = root().join("docs/reference/http-api.md");
    let page = page(&api);
    if fs::read_to_string(&path).ok().as_ref() != Some(&page) {
        fs::write(path, page).unwrap();
        panic!("docs/reference/http-api.md did not follow the OpenAPI description and was written anew: commit it");
    }
}
