//! The flags of `streams create` and `streams alter`: one for each row of the table of stream settings.

use clap::builder::{PossibleValuesParser, ValueParser};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use liftbridge_client::CheckChanges;
use liftbridge_types::{InvalidSettingValue, SettingChanges, SettingDefinition, SettingSection};

use crate::failure::Failure;
use crate::values;

#[derive(Debug, Default)]
pub(super) struct SettingArguments {
    given: Vec<GivenSetting>,
}

#[derive(Debug)]
struct GivenSetting {
    setting: &'static SettingDefinition,
    text: String,
}

/// The changes that the flags mean.
pub(super) struct CheckedSettings {
    pub(super) changes: SettingChanges,
}

impl SettingArguments {
    pub(super) fn check(self) -> Result<CheckedSettings, Failure> {
        let mut changes = SettingChanges::default();
        for GivenSetting { setting, text } in self.given {
            changes.assign(setting, &text).map_err(|reason| Failure::RefusedSetting { name: setting.name, reason })?;
        }
        Ok(CheckedSettings { changes })
    }
}

impl CheckedSettings {
    /// Whether a check against schemas changes.
    pub(super) fn has_checks(&self) -> bool {
        SettingDefinition::all().any(|it| it.section == SettingSection::SchemaChecks && it.is_in(&self.changes.set))
    }

    /// Takes out the settings that are stored as topic configs. They travel in a call of their own, which an older
    /// server lacks.
    pub(super) fn take_configs(&mut self) -> Option<CheckChanges> {
        let configs = std::mem::take(&mut self.changes.set.topic_configs);
        (!configs.is_empty()).then(|| CheckChanges::of_configs(&configs))
    }
}

fn flag(setting: &'static SettingDefinition) -> Arg {
    let check = move |text: &str| -> Result<String, InvalidSettingValue> {
        // A duration above its limit is no mistake of usage. `SettingArguments::check` refuses it, with exit code 1.
        let is_duration = setting.kind.is_duration() && values::duration(text).is_ok();
        if !is_duration {
            SettingChanges::default().assign(setting, text)?;
        }
        Ok(text.to_owned())
    };
    let parser = match setting.kind.choices() {
        Some(words) => ValueParser::new(PossibleValuesParser::new(words)),
        None => ValueParser::new(check),
    };
    let heading = match setting.section {
        SettingSection::SchemaChecks => "Checks against schemas",
        _ => "Settings of the stream",
    };
    Arg::new(setting.name)
        .long(setting.name)
        .help(setting.help.trim_end_matches('.'))
        .help_heading(heading)
        .value_name(setting.kind.value_name())
        .allow_hyphen_values(setting.kind.is_number())
        .value_parser(parser)
}

impl Args for SettingArguments {
    fn augment_args(command: Command) -> Command {
        command.args(SettingDefinition::all().map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingArguments {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut arguments = Self::default();
        arguments.update_from_arg_matches(matches)?;
        Ok(arguments)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in SettingDefinition::all() {
            if let Some(text) = matches.get_one::<String>(setting.name) {
                self.given.push(GivenSetting { setting, text: text.clone() });
            }
        }
        Ok(())
    }
}
