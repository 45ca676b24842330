//! The settings for the Casbin files of the Go server.

use liftbridge_policy_file::PolicyPaths;
use thiserror::Error;

use super::settings::Settings;

const MODEL: &str = "tls.client.authz.model";
const POLICY: &str = "tls.client.authz.policy";

/// The files are turned on, and one is missing.
#[derive(Debug, PartialEq, Eq, Error)]
#[error("`tls.client.authz.enabled` requires a model and a policy: set `{0}`")]
pub(crate) struct MissingPolicyFile(&'static str);

/// The files that decide, and a warning if files are set but do not decide.
pub(crate) fn policy_paths(settings: &Settings) -> Result<(Option<PolicyPaths>, Option<String>), MissingPolicyFile> {
    let path = |key| settings.path(key).ok_or(MissingPolicyFile(key));
    let paths = path(MODEL).and_then(|model| Ok(PolicyPaths { model, policy: path(POLICY)? }));
    if settings.flag("tls.client.authz.enabled") {
        return Ok((Some(paths?), None));
    }
    let go = match settings.flag("tls.client.auth.enabled") {
        true => ", although the Go server would have enforced it",
        false => "",
    };
    let warning = format!("`{POLICY}` is not enforced{go}: set `tls.client.authz.enabled: true`, or remove it");
    Ok((None, paths.is_ok().then_some(warning)))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn read(text: &str) -> Result<(Option<PolicyPaths>, Option<String>), MissingPolicyFile> {
        let mut settings = Settings::default();
        settings.add_file(Path::new("lift.yaml"), text).unwrap();
        policy_paths(&settings)
    }

    #[test]
    fn files_decide_only_when_they_are_turned_on() {
        assert_eq!(read(""), Ok((None, None)));
        let paths = PolicyPaths { model: "m".into(), policy: "p".into() };
        assert_eq!(read("tls.client.authz: {enabled: true, model: m, policy: p}"), Ok((Some(paths), None)));
        assert_eq!(read("tls.client.authz: {enabled: true, model: m}"), Err(MissingPolicyFile(POLICY)));
        let (paths, warning) = read("tls.client: {auth.enabled: true, authz: {model: m, policy: p}}").unwrap();
        assert!(paths.is_none() && warning.unwrap().contains("Go server would have enforced"));
    }
}
