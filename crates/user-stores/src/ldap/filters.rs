//! The search filters of the settings, and how a name gets into them.

use ldap3::{ldap_escape, parse_filter};
use liftbridge_auth::StoreError;

use crate::config::LdapConfig;

const NAME: &str = "{name}";
const DN: &str = "{dn}";

pub(super) struct Filters {
    user: String,
    /// The first attribute that the filter compares with the name. Its value is the user's name in rules.
    pub(super) name_attribute: String,
    pub(super) groups: Groups,
}

pub(super) enum Groups {
    None,
    Attribute(String),
    Filter(String),
}

impl Filters {
    pub(super) fn new(config: &LdapConfig) -> Result<Self, StoreError> {
        let is_filter = |text: &str| text.starts_with('(') && parse_filter(filled(text, "a", "a")).is_ok();
        let is_attribute =
            |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
        let before = config.filter.split_once(&format!("={NAME})")).and_then(|(before, _)| before.rsplit('(').next());
        let Some(attribute) = before.filter(|attribute| is_attribute(attribute) && is_filter(&config.filter)) else {
            let expected = "`auth.ldap.filter` must be a filter that compares an attribute with `{name}`, such as \
                            `(uid={name})`";
            return Err(StoreError(expected.to_owned()));
        };
        let groups = match config.groups.clone() {
            None if config.groups_base.is_some() => {
                let expected = "`auth.ldap.groups` is missing, and `auth.ldap.groups.base` requires it";
                return Err(StoreError(expected.to_owned()));
            }
            None => Groups::None,
            Some(text) if is_attribute(&text) => Groups::Attribute(text),
            Some(text) if is_filter(&text) && (text.contains(NAME) || text.contains(DN)) => Groups::Filter(text),
            Some(_) => {
                let expected = "`auth.ldap.groups` must be an attribute such as `memberOf`, or a filter with `{dn}` or \
                                `{name}` such as `(member={dn})`";
                return Err(StoreError(expected.to_owned()));
            }
        };
        if config.groups.as_ref().is_some_and(|groups| groups.to_ascii_lowercase().contains(":dn:")) {
            tracing::warn!(
                "Active Directory finds no group by `:dn:` in `auth.ldap.groups`: use `auth.ldap.groups.base`"
            );
        }
        Ok(Self { user: config.filter.clone(), name_attribute: attribute.to_owned(), groups })
    }

    pub(super) fn user(&self, name: &str) -> String {
        filled(&self.user, name, "")
    }

    /// The attributes to read from a user's entry.
    pub(super) fn attributes(&self) -> Vec<&str> {
        match &self.groups {
            Groups::Attribute(groups) => vec![&self.name_attribute, groups],
            Groups::None | Groups::Filter(_) => vec![&self.name_attribute],
        }
    }
}

/// Inserts the escaped values. `{name}` or `{dn}` within a value stays text.
pub(super) fn filled(filter: &str, name: &str, dn: &str) -> String {
    let parts: Vec<String> = filter.split(NAME).map(|part| part.replace(DN, &ldap_escape(dn))).collect();
    parts.join(&ldap_escape(name))
}
