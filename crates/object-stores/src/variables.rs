//! The environment variables of a provider. A setting wins over its variable, and a file with credentials replaces only
//! the variables with credentials.

use std::collections::BTreeMap;
use std::str::FromStr;

use crate::url::Provider;

/// Values by name. An empty variable counts as unset.
pub(crate) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(crate) fn of_process() -> Self {
        Self::new(std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())))
    }

    pub(crate) fn new(all: impl IntoIterator<Item = (String, String)>) -> Self {
        Self(all.into_iter().filter(|(_, value)| !value.is_empty()).collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The address of the store.
    pub(crate) fn endpoint(&self, provider: Provider) -> Option<&str> {
        let names: &[&str] = match provider {
            Provider::S3 => &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"],
            Provider::Gcs => &["GOOGLE_BASE_URL"],
            Provider::Azure => &["AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"],
        };
        names.iter().find_map(|name| self.get(name))
    }

    /// The variables with this prefix that `object_store` has a key for.
    pub(crate) fn configs<Key: FromStr>(&self, prefix: &str) -> impl Iterator<Item = (Key, &str)> {
        let own = self.0.iter().filter(move |(name, _)| name.starts_with(prefix));
        own.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.as_str())))
    }
}
