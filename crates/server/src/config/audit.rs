//! The configuration of the audit log.

use std::path::Path;

use liftbridge_audit::{AuditConfig, Class, Enabled};
use thiserror::Error;

use super::settings::Settings;

/// `audit.events` has a word that is no class.
#[derive(Debug, PartialEq, Eq, Error)]
#[error("`audit.events` has `{0}`; the classes are `login`, `denied`, `change`, `data` and `system`")]
pub(crate) struct AuditError(String);

pub(crate) fn audit(settings: &Settings, data_directory: &Path) -> Result<AuditConfig, AuditError> {
    let class = |name: String| Class::named(&name.to_ascii_lowercase()).ok_or(AuditError(name));
    Ok(AuditConfig {
        enabled: match settings.text("audit.enabled").as_deref() {
            Some("on" | "true") => Enabled::On,
            Some("off" | "false") => Enabled::Off,
            _ => Enabled::Auto,
        },
        classes: settings.list("audit.events").into_iter().map(class).collect::<Result<_, _>>()?,
        directory: settings.path("audit.file").unwrap_or_else(|| data_directory.join("audit")),
        stream: settings.flag("audit.stream"),
        stdout: settings.flag("audit.stdout"),
        refuses_on_failure: settings.text("audit.on.failure").as_deref() == Some("refuse"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Result<AuditConfig, AuditError> {
        let mut settings = Settings::default();
        settings.add_file(Path::new("lift.yaml"), text).unwrap();
        audit(&settings, Path::new("/data"))
    }

    #[test]
    fn every_setting_reaches_its_place() {
        assert_eq!(of(""), Ok(AuditConfig::new("/data/audit")));
        let text = "audit: {enabled: on, events: [login], file: /log, stream: true, stdout: true, on.failure: refuse}";
        let (classes, directory) = (vec![Class::Login], "/log".into());
        let enabled = Enabled::On;
        let all = AuditConfig { enabled, classes, directory, stream: true, stdout: true, refuses_on_failure: true };
        assert_eq!(of(text), Ok(all));
        assert_eq!(of("audit.enabled: off").unwrap().enabled, Enabled::Off);
        assert_eq!(of("audit.events: [login, reads]"), Err(AuditError("reads".to_owned())));
    }
}
