//! The settings as the operator wrote them, for showing them and for comparing them after a reload.

use liftbridge_broker::ShownSetting;

use super::key::Key;

/// Every setting. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct Listed(pub(super) Vec<ListedSetting>);

#[derive(Clone)]
pub(super) struct ListedSetting {
    pub(super) key: &'static Key,
    pub(super) text: String,
    pub(super) source: &'static str,
}

/// The names of the settings that a reload has found changed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changed {
    pub(crate) applied: Vec<&'static str>,
    pub(crate) after_restart: Vec<&'static str>,
}

impl Listed {
    pub(crate) fn shown(&self) -> Vec<ShownSetting> {
        let shown = |ListedSetting { key, text, source }: &ListedSetting| {
            let value = if key.hides(text) && !text.is_empty() { "***" } else { text };
            ShownSetting { name: key.name.to_owned(), value: value.to_owned(), source: (*source).to_owned() }
        };
        self.0.iter().map(shown).collect()
    }

    /// Takes the values that a reload applies. The others stay as the server has started with them.
    pub(crate) fn take_live(&mut self, new: Self) -> Changed {
        let mut changed = Changed::default();
        for (old, new) in self.0.iter_mut().zip(new.0) {
            let list = if old.key.is_live() { &mut changed.applied } else { &mut changed.after_restart };
            list.extend((old.text != new.text).then_some(old.key.name));
            if old.key.is_live() {
                *old = new;
            }
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::Settings;

    fn listed(text: &str) -> Listed {
        let mut settings = Settings::default();
        settings.add_file(Path::new("lift.yaml"), text).unwrap();
        settings.listed()
    }

    #[test]
    fn secrets_are_compared_but_never_shown() {
        let secrets = [
            "clustering.secret",
            "nats.password",
            "nats.token",
            "nats.nkey.seed",
            "nats.servers",
            "auth.sql.url",
            "auth.ldap.bind.password",
            "encryption.key.command",
        ];
        let mut before = listed(&secrets.map(|name| format!("{name}: hidden\n")).concat());
        assert!(!format!("{:?}", before.shown()).contains("hidden"));
        let changed = before.take_live(listed("logging.level: debug"));
        assert_eq!((changed.applied, changed.after_restart.len()), (vec!["logging.level"], secrets.len()));
        let shown =
            |name| before.shown().into_iter().find(|it| it.name == name).map(|it| (it.value, it.source)).unwrap();
        assert_eq!(
            [shown("logging.level"), shown("nats.token")],
            ["debug", "***"].map(|value| (value.to_owned(), "file".to_owned()))
        );
    }
}
