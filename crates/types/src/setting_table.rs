//! The table of stream settings. The command line, HTTP, the console, Kafka's configs, feature levels and mirrors all
//! go by it.
//!
//! To add a setting:
//!
//! 1. Add a row at the end of `rows.rs`, with `Storage::KafkaConfig` and a config whose name begins with `liftbridge.`.
//!    A new field in [`SettingOverrides`] would break the public API.
//! 2. Give it a feature level that no release has, because an older server would store the setting and ignore it. If
//!    `FEATURE_LEVEL` in `liftbridge-metadata-raft` is released (see the changelog), raise it, and with it the level in
//!    `tests/tests/system/fixtures.rs`.
//! 3. Read it where it has its effect, with [`TopicConfigs::get_or_default`].
//! 4. Add some values to `conformance/kafka/test_stream_settings.py`, and run it with `RECORD=1`.
//!    `cargo test -p liftbridge` regenerates `docs/reference/commands.md`.
//!
//! [`SettingOverrides`]: crate::SettingOverrides
//! [`TopicConfigs::get_or_default`]: crate::TopicConfigs::get_or_default

mod changes;
mod definition;
mod described;
mod kind;
mod lookup;
mod rows;
#[cfg(test)]
mod tests;
mod value;

pub use changes::SettingChanges;
pub use definition::{SettingDefinition, SettingSection};
pub use described::{AppliedSetting, DescribedSetting};
pub use kind::{InvalidSettingValue, SettingKind};
pub use lookup::UnknownSetting;
