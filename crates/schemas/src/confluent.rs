//! The JSON of Confluent's REST API. Members that are null or unknown are ignored.

use liftbridge_types::{RegisteredSchema, SchemaDefinition, SchemaName, SchemaReference, SchemaType, SubjectVersion};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::registry::{Code, Config, ContractSettings, Level, RegistryError};

/// The most bytes of one setting of a subject, as JSON.
const SETTING_BYTES_MAX: usize = 64 * 1024;

/// A schema in a request or an answer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(missing_docs, reason = "Confluent's manual explains them")]
pub struct SchemaJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<Vec<ReferenceJson>>,
    #[serde(skip_serializing_if = "Value::is_null")]
    pub metadata: Value,
    #[serde(skip_serializing_if = "Value::is_null")]
    pub rule_set: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
}

/// A reference, or without its name a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "Confluent's manual explains them")]
pub struct ReferenceJson {
    #[serde(default)]
    pub name: String,
    pub subject: String,
    /// -1 = the latest one.
    pub version: i64,
}

impl ReferenceJson {
    /// The version is 0 for the latest one.
    pub fn target(self) -> SubjectVersion {
        SubjectVersion::new(self.subject, self.version.try_into().unwrap_or(0))
    }
}

impl SchemaJson {
    /// The members of a definition. Avro has no `schemaType`, because the first clients knew no other.
    pub fn of(definition: &SchemaDefinition) -> Self {
        let reference = |reference: &SchemaReference| ReferenceJson {
            name: reference.name.clone(),
            subject: reference.target.subject.clone(),
            version: reference.target.version.into(),
        };
        let references = Vec::from_iter(definition.references.iter().map(reference));
        Self {
            schema_type: match definition.schema_type {
                SchemaType::Avro => None,
                other => Some(other.name().into()),
            },
            references: if references.is_empty() { None } else { Some(references) },
            metadata: serde_json::from_str(&definition.metadata).unwrap_or_default(),
            rule_set: serde_json::from_str(&definition.rule_set).unwrap_or_default(),
            schema: Some(definition.text.clone()),
            ..Self::default()
        }
    }

    /// Takes the members of the definition out.
    ///
    /// # Errors
    /// When the text is missing, or the type is unknown.
    pub fn take_definition(&mut self) -> Result<SchemaDefinition, RegistryError> {
        let named = self.schema_type.as_deref().filter(|name| !name.is_empty());
        let schema_type = named.map_or(Some(SchemaType::Avro), SchemaType::named);
        let schema_type =
            schema_type.ok_or_else(|| Code::BadSchema.because("the type is `AVRO`, `PROTOBUF` or `JSON`"))?;
        let text = self.schema.take().ok_or_else(|| Code::BadSchema.because("the member `schema` is missing"))?;
        let mut definition = SchemaDefinition::new(schema_type, text);
        let reference = |mut json: ReferenceJson| SchemaReference::new(std::mem::take(&mut json.name), json.target());
        definition.references = self.references.take().into_iter().flatten().map(reference).collect();
        definition.metadata = unless_empty(&self.metadata);
        definition.rule_set = unless_empty(&self.rule_set);
        Ok(definition)
    }

    /// The answer of a registry. `id` is the one that was asked for, if the answer has none.
    ///
    /// # Errors
    /// When a member is missing.
    pub fn into_registered(mut self, id: Option<i32>) -> Result<RegisteredSchema, RegistryError> {
        let id = self.id.or(id).ok_or_else(|| Code::BadSchema.because("the member `id` is missing"))?;
        let mut registered =
            RegisteredSchema::new(id, self.guid.as_deref().and_then(parse_guid), self.take_definition()?);
        let version = self.subject.zip(self.version.and_then(|it| it.try_into().ok()));
        registered.versions.extend(version.map(|(subject, version)| SubjectVersion::new(subject, version)));
        Ok(registered)
    }
}

/// Some clients send an object of nulls for none.
fn unless_empty(json: &Value) -> String {
    let is_empty = json.is_null() || json.as_object().is_some_and(|members| members.values().all(Value::is_null));
    if is_empty { String::new() } else { json.to_string() }
}

/// The settings of a subject. A request and its answer say `compatibility`, and a question gets `compatibilityLevel`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(missing_docs, reason = "Confluent's manual explains them")]
pub struct ConfigJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_level: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_policy: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
    #[serde(flatten)]
    pub others: Map<String, Value>,
}

impl ConfigJson {
    /// The answer to a question.
    pub fn of(config: Config) -> Self {
        Self {
            compatibility: None,
            compatibility_level: config.level.map(|level| level.name().to_owned()),
            compatibility_policy: config
                .is_lenient
                .map(|is_lenient| if is_lenient { "LENIENT" } else { "STRICT" }.to_owned()),
            normalize: config.normalizes,
            others: config.contract.0,
        }
    }

    /// Reads either form.
    ///
    /// # Errors
    /// When the text is no such JSON.
    pub fn parse(json: &str) -> Result<Self, RegistryError> {
        serde_json::from_str(json).map_err(|_| Code::BadLevel.because("the settings are not the JSON of `PUT /config`"))
    }

    /// Its JSON.
    pub fn text(&self) -> String {
        serde_json::json!(self).to_string()
    }

    /// The form of a request.
    #[must_use]
    pub fn as_change(self) -> Self {
        Self { compatibility: self.compatibility_level, compatibility_level: None, ..self }
    }

    /// Takes out the settings of Confluent's that this registry cannot carry out, and returns their names.
    pub fn take_unsupported(&mut self) -> Vec<String> {
        let names = Vec::from_iter(self.unsupported().map(str::to_owned));
        self.others.retain(|name, value| ContractSettings::has_setting(name) && !value.is_null());
        names
    }

    fn unsupported(&self) -> impl Iterator<Item = &str> {
        let is_unsupported = |(name, value): &(&String, &Value)| match name.as_str() {
            "alias" | "aliasForDeks" => !value.is_null() && *value != "",
            "validateFields" | "validateRules" => **value == true || *value == "true",
            "validateNewSchemas" => **value == false || *value == "false",
            _ => false,
        };
        self.others.iter().filter(is_unsupported).map(|(name, _)| name.as_str())
    }

    fn contract(&self) -> Result<ContractSettings, RegistryError> {
        let mut contract = ContractSettings::default();
        for (name, value) in self.others.iter().filter(|(name, _)| ContractSettings::has_setting(name)) {
            let has_its_type = if name == ContractSettings::GROUP { value.is_string() } else { value.is_object() };
            if !value.is_null() && (!has_its_type || value.to_string().len() > SETTING_BYTES_MAX) {
                return Err(Code::BadLevel
                    .because(format_args!("`{name}` has the wrong type, or more than {SETTING_BYTES_MAX} bytes")));
            }
            contract.0.insert(name.clone(), if value == "" { Value::Null } else { value.clone() });
        }
        Ok(contract)
    }

    /// Whether its level is `NONE`.
    pub fn checks_nothing(&self) -> bool {
        self.compatibility.as_ref().or(self.compatibility_level.as_ref()).is_some_and(|level| level == "NONE")
    }

    /// What it says, in either form.
    ///
    /// # Errors
    /// When a setting is invalid, or this registry cannot carry it out.
    pub fn config(&self) -> Result<Config, RegistryError> {
        if let Some(name) = self.unsupported().next() {
            return Err(Code::BadLevel.because(format_args!("this registry does not have the setting `{name}`")));
        }
        let level = self.compatibility.as_ref().or(self.compatibility_level.as_ref());
        let is_lenient = match self.compatibility_policy.as_deref().map(str::to_ascii_uppercase).as_deref() {
            None => None,
            Some(policy @ ("STRICT" | "LENIENT")) => Some(policy == "LENIENT"),
            Some(_) => return Err(Code::BadLevel.because("a policy is `STRICT` or `LENIENT`")),
        };
        Ok(Config {
            level: level.map(|name| Level::named(name)).transpose()?,
            is_lenient,
            normalizes: self.normalize,
            contract: self.contract()?,
        })
    }
}

/// The context of a subject such as `:.prod:orders-value`. `None` for the default context.
pub fn context_of_subject(subject: &str) -> Option<&str> {
    let (context, _) = subject.strip_prefix(':')?.split_once(':')?;
    (context.len() > 1 && context.starts_with('.')).then_some(context)
}

/// The context that a schema is asked for in.
pub fn context_of(name: &SchemaName) -> Option<&str> {
    match name {
        SchemaName::IdInContext { context, .. } => Some(context),
        _ => context_of_subject(name.subject()?),
    }
}

/// `:.:orders-value` is the subject `orders-value`.
pub fn without_default_context(subject: &str) -> &str {
    subject.strip_prefix(":.:").unwrap_or(subject)
}

/// A guid with its hyphens.
pub fn guid_text(guid: u128) -> String {
    let hex = format!("{guid:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

/// `None` if the text is no guid.
pub fn parse_guid(text: &str) -> Option<u128> {
    let hex = text.replace('-', "");
    if hex.len() != 32 {
        return None;
    }
    u128::from_str_radix(&hex, 16).ok()
}
