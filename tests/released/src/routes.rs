//! The facts about the HTTP API: its paths, methods and parameters, from its OpenAPI description.

use serde_json::Value;

use crate::facts::Facts;

pub(crate) fn facts(description: &Value) -> Facts {
    let mut facts = Facts::default();
    for (path, methods) in members(&description["paths"]) {
        for (method, operation) in members(methods).filter(|(_, operation)| operation.is_object()) {
            let route = format!("{} {path}", method.to_uppercase());
            facts.add(&route, "route");
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                let shared = parameter["$ref"].as_str().and_then(|to| description.pointer(to.trim_start_matches('#')));
                let text = |field: &str| shared.unwrap_or(parameter)[field].as_str().unwrap_or_default();
                facts.add(&route, format!("takes `{}` in the {}", text("name"), text("in")));
            }
        }
    }
    facts
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = r##"{"paths": {"/write": {"post": {"parameters": [{"$ref": "#/shared/a"}]}}},
        "shared": {"a": {"name": "db", "in": "query"}}}"##;

    #[test]
    fn another_path_method_or_parameter_is_a_break() {
        let facts_of = |text: &str| facts(&serde_json::from_str(text).unwrap());
        for (old, new) in [("/write", "/v1/write"), ("post", "put"), ("db", "stream"), ("query", "header")] {
            assert_eq!(facts_of(&RELEASED.replace(old, new)).broken_subjects(&facts_of(RELEASED)), ["POST /write"]);
        }
    }
}
