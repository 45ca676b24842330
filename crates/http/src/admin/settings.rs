//! The settings of a stream in JSON. Their names and values are those of `liftbridge-admin streams alter`.

use std::collections::BTreeMap;

use liftbridge_types::{DescribedSetting, SettingChanges, SettingDefinition};
use serde::Serialize;
use serde_json::Value;

use crate::refusal::{Code, Refusal, quoted};

/// A setting in the description of a stream.
#[derive(Serialize)]
pub(super) struct SettingRow {
    name: &'static str,
    value: String,
    readable: String,
    own: bool,
}

impl From<DescribedSetting> for SettingRow {
    fn from(setting: DescribedSetting) -> Self {
        Self { name: setting.definition.name, readable: setting.readable(), value: setting.value, own: setting.is_own }
    }
}

/// A value is a text, a number or a boolean. Null removes the stream's own value.
pub(super) fn parse_changes(given: BTreeMap<String, Value>) -> Result<SettingChanges, Refusal> {
    let mut changes = SettingChanges::default();
    for (name, value) in given {
        let wrong = |reason: &str| Refusal::new(Code::BadBody, format!("setting {}: {reason:.300}", quoted(&name)));
        let setting = SettingDefinition::named(&name).map_err(|_| wrong("there is no such setting"))?;
        let text = match value {
            Value::Null => {
                changes.reset(setting);
                continue;
            }
            Value::String(text) => text,
            Value::Bool(_) | Value::Number(_) => value.to_string(),
            Value::Array(_) | Value::Object(_) => return Err(wrong("it is a text, a number, a boolean or null")),
        };
        changes.assign(setting, text.trim()).map_err(|error| wrong(&error.to_string()))?;
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use liftbridge_types::StreamSetting;
    use serde_json::json;

    use super::*;

    fn parse(given: Value) -> Result<SettingChanges, Refusal> {
        parse_changes(serde_json::from_value(given).unwrap())
    }

    #[test]
    fn null_unsets_and_a_wrong_value_names_its_setting() {
        let changes = parse(json!({ "sync": null, "compact-enabled": true, "retention-max-messages": -1 })).unwrap();
        assert_eq!(changes.unset, [StreamSetting::Sync]);
        assert_eq!((changes.set.compact_enabled, changes.set.retention_max_messages), (Some(true), Some(0)));
        for (name, value) in [("retention-max-age", json!(7)), ("duplicate-window", json!("25h")), ("ttl", json!("1h"))]
        {
            assert!(parse(json!({ name: value })).unwrap_err().error.contains(name));
        }
    }
}
