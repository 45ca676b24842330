//! Converts a record to an event of the Open Cybersecurity Schema Framework.

use std::net::SocketAddr;

use liftbridge_types::{Timestamp, parse_time};
use serde_json::{Value, json};

use crate::record::Record;

const SCHEMA_VERSION: &str = "1.3.0";
const ACCOUNT_CHANGE: u32 = 3001;
const AUTHENTICATION: u32 = 3002;
const APPLICATION_LIFECYCLE: u32 = 6002;
const API_ACTIVITY: u32 = 6003;
const OTHER: u32 = 99;
const NANOS_PER_MILLISECOND: i64 = 1_000_000;

/// The event for a record. Fields without a place in the schema are under `unmapped`.
pub fn to_ocsf(record: &Record) -> Value {
    let (class, activity) = class_and_activity(record);
    let time = parse_time(&record.time, Timestamp::EPOCH).map(|written| written.time.as_nanos());
    let (status, severity) = match record.outcome.as_str() {
        "ok" => (1, 1),
        "observed" => (1, 2),
        "failed" | "denied" => (2, 3),
        _ => (0, 2),
    };
    let product = json!({ "name": "Liftbridge", "vendor_name": "Liftbridge" });
    let mut event = json!({
        "category_uid": class / 1000, "class_uid": class, "activity_id": activity, "type_uid": class * 100 + activity,
        "activity_name": (activity == OTHER).then_some(&record.call),
        "time": time.unwrap_or_default() / NANOS_PER_MILLISECOND, "count": record.count,
        "severity_id": severity, "status_id": status, "status_code": record.outcome, "status_detail": record.reason,
        "metadata": {
            "version": SCHEMA_VERSION, "product": product, "log_name": record.class, "original_time": record.time,
            "uid": format!("{}:{}", record.server, record.seq), "sequence": record.seq, "event_code": record.call,
        },
        "unmapped": {
            "server": record.server, "prev": record.prev, "by": record.by, "door": record.protocol, "tls": record.tls,
            "on": record.on, "rule": record.rule, "before": record.before, "after": record.after,
            "token_id": record.token_id,
        },
    });
    let user = json!({ "name": record.user.as_deref().unwrap_or("unknown") });
    if class == APPLICATION_LIFECYCLE {
        event["app"] = product;
    } else {
        event["src_endpoint"] = endpoint(record);
    }
    match class {
        AUTHENTICATION => {
            event["user"] = user;
            event["service"] = json!({ "name": "Liftbridge" });
            event["is_cleartext"] = json!(record.tls.map(|tls| !tls));
            event["auth_protocol_id"] = json!(OTHER);
            event["auth_protocol"] = json!(record.by);
        }
        ACCOUNT_CHANGE => {
            // The user that is changed is only known as the text in `before` and `after`.
            let changed = record.after.as_ref().or(record.before.as_ref()).filter(|_| record.call != "ChangePassword");
            event["user"] = changed.map_or_else(|| user.clone(), |changed| json!({ "name": changed }));
            event["actor"] = json!({ "user": user });
        }
        API_ACTIVITY => describe_call(record, &user, &mut event),
        _ => {}
    }
    remove_nulls(&mut event);
    event
}

fn describe_call(record: &Record, user: &Value, event: &mut Value) {
    let decision = if record.class == "denied" { "denied" } else { "allowed" };
    let policy = record.rule.as_ref().map(|rule| json!({ "name": rule }));
    event["api"] = json!({ "operation": record.call });
    event["actor"] = json!({ "user": user, "authorizations": [{ "decision": decision, "policy": policy }] });
    if let Some(on) = &record.on {
        let (kind, name) = on.split_once(':').unwrap_or((on, on));
        event["resources"] = json!([{ "type": kind, "name": name }]);
    }
}

fn class_and_activity(record: &Record) -> (u32, u32) {
    let begins = |words: &[&str]| words.iter().any(|word| record.call.starts_with(word));
    match (record.class.as_str(), record.call.as_str()) {
        ("login", _) => (AUTHENTICATION, 1),
        ("system", "Start") => (APPLICATION_LIFECYCLE, 3),
        ("system", "Stop") => (APPLICATION_LIFECYCLE, 4),
        ("system", _) => (APPLICATION_LIFECYCLE, OTHER),
        ("change", "ChangePassword") => (ACCOUNT_CHANGE, 3),
        ("change", "RemoveUser") => (ACCOUNT_CHANGE, 6),
        ("change", "PutUser") => (ACCOUNT_CHANGE, if record.before.is_none() { 1 } else { OTHER }),
        _ if begins(&["Create", "Add", "Attach", "Publish", "Append"]) => (API_ACTIVITY, 1),
        _ if begins(&["Subscribe", "Read", "Fetch", "List", "Describe", "Explain", "View"]) => (API_ACTIVITY, 2),
        _ if begins(&["Delete", "Remove", "Revoke", "Trim"]) => (API_ACTIVITY, 4),
        ("change", _) => (API_ACTIVITY, 3),
        _ if begins(&["Set", "Alter", "Pause", "Put", "Move", "Manage"]) => (API_ACTIVITY, 3),
        _ => (API_ACTIVITY, OTHER),
    }
}

fn endpoint(record: &Record) -> Value {
    match record.from.as_deref().map(|from| (from, from.parse::<SocketAddr>())) {
        Some((_, Ok(address))) => json!({ "ip": address.ip().to_string(), "port": address.port() }),
        Some((ip, Err(_))) => json!({ "ip": ip }),
        None => json!({ "name": record.protocol.as_deref().unwrap_or("unknown") }),
    }
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
