//! The table of all settings, with their names, allowed values, defaults and descriptions. Parsing, error messages,
//! suggestions and the documentation all use this table. Each topic has its own file.
//!
//! A new setting is declared here, and read by its name in `config.rs`.

mod access;
mod audit;
mod clients;
mod clustering;
mod declaration;
mod kafka;
mod links;
mod logging;
mod mqtt;
mod nats;
mod operations;
mod own_streams;
mod schemas;
mod storage;
mod streams;
mod tiered;
mod tls;
mod user_stores;

use super::key::Key;

/// The settings under one heading of the documentation.
pub(super) struct Topic {
    pub(super) title: &'static str,
    pub(super) keys: &'static [Key],
}

/// All topics, in the order of the documentation.
pub(super) const TOPICS: &[Topic] = &[
    Topic { title: "Addresses, limits and metrics", keys: clients::KEYS },
    Topic { title: "Storage", keys: storage::KEYS },
    Topic { title: "Logging", keys: logging::KEYS },
    Topic { title: "Stopping, tracing and the console", keys: operations::KEYS },
    Topic { title: "TLS", keys: tls::KEYS },
    Topic { title: "Logins, rules and quotas", keys: access::KEYS },
    Topic { title: "User stores", keys: user_stores::KEYS },
    Topic { title: "Defaults of streams", keys: streams::KEYS },
    Topic { title: "Tiered storage", keys: tiered::KEYS },
    Topic { title: "Clustering", keys: clustering::KEYS },
    Topic { title: "NATS", keys: nats::KEYS },
    Topic { title: "Kafka", keys: kafka::KEYS },
    Topic { title: "MQTT", keys: mqtt::KEYS },
    Topic { title: "Schemas", keys: schemas::KEYS },
    Topic { title: "Links to other clusters", keys: links::KEYS },
    Topic { title: "Cursors, groups and activity", keys: own_streams::KEYS },
    Topic { title: "Audit log", keys: audit::KEYS },
];

/// All settings, in the order of the documentation.
pub(crate) static KEYS: &[Key] = &all::<{ count() }>();

/// The setting with this name.
pub(crate) fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

const fn count() -> usize {
    let (mut count, mut topic) = (0, 0);
    while topic < TOPICS.len() {
        count += TOPICS[topic].keys.len();
        topic += 1;
    }
    count
}

/// Joins the settings of all topics when the program is compiled.
const fn all<const COUNT: usize>() -> [Key; COUNT] {
    let mut keys = [TOPICS[0].keys[0]; COUNT];
    let (mut count, mut topic) = (0, 0);
    while topic < TOPICS.len() {
        let mut position = 0;
        while position < TOPICS[topic].keys.len() {
            keys[count] = TOPICS[topic].keys[position];
            count += 1;
            position += 1;
        }
        topic += 1;
    }
    keys
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::key::Kind;
    use crate::config::value::Value;

    #[test]
    fn names_are_lower_case_and_no_two_keys_or_variables_are_the_same() {
        let variables: BTreeSet<String> = KEYS.iter().map(Key::variable).collect();
        assert_eq!(variables.len(), KEYS.len());
        for key in KEYS {
            assert!(key.name.bytes().all(|b| b.is_ascii_lowercase() || b == b'.'), "{}", key.name);
        }
    }

    #[test]
    fn settings_that_take_zero_for_no_limit_or_the_default_take_minus_one_too() {
        for key in KEYS.iter().filter(|key| key.name.starts_with("streams.") && key.about.contains("0 = ")) {
            assert!(matches!(key.kind, Kind::Limit(_)), "{}", key.name);
        }
    }

    #[test]
    fn every_default_is_legal() {
        for key in KEYS {
            if let Some(default) = key.default {
                assert!(Value::of_text(default, key.kind).is_some(), "{} = {default}", key.name);
            }
        }
    }
}
