//! Builds the clients of `object_store` from the settings, the file with the credentials and the environment.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_tiered_storage::Cause;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{Certificate, ClientOptions, ObjectStore, RetryConfig};

use crate::StoreAccess;
use crate::refusals::Connector;
use crate::url::Provider;
use crate::variables::Variables;

/// The longest upload. An object of 32 MiB needs 110 kB/s for it.
const TIMEOUT: Duration = Duration::from_mins(5);

/// The client for a bucket. `credentials` is the text of the file. Without it, the provider's usual sources apply.
pub(crate) fn build(
    provider: Provider,
    bucket: &str,
    access: &StoreAccess,
    credentials: Option<&str>,
) -> Result<Arc<dyn ObjectStore>, Cause> {
    // It fails if a provider is installed already, which is as good.
    #[expect(deprecated, reason = "every TLS connection of the server uses ring")]
    drop(rustls::crypto::ring::default_provider().install_default());
    let credentials = credentials.map(|text| text.trim_start_matches('\u{feff}').trim());
    let sources = Sources { provider, access, credentials, variables: &Variables::of_process() };
    let (options, connector) = (sources.options()?, Connector::default());
    // `measured` repeats requests. It signs them anew, and sees every answer.
    let once = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let built: object_store::Result<Arc<dyn ObjectStore>> = match provider {
        Provider::S3 => {
            let builder = sources.s3()?.with_bucket_name(bucket).with_client_options(options).with_retry(once);
            builder.with_http_connector(connector).build().map(|it| Arc::new(it) as _)
        }
        Provider::Gcs => {
            let builder = sources.gcs().with_bucket_name(bucket).with_client_options(options).with_retry(once);
            // As with S3, a request for many deletions can hide its errors. Not every compatible store has it, either.
            let builder = builder.with_disable_bulk_delete(true);
            builder.with_http_connector(connector).build().map(|it| Arc::new(it) as _)
        }
        Provider::Azure => {
            let builder = sources.azure().with_container_name(bucket).with_client_options(options).with_retry(once);
            builder.with_http_connector(connector).build().map(|it| Arc::new(it) as _)
        }
    };
    // The text of the error may quote the credentials.
    built.map_err(|_| {
        Cause::Credentials(match provider {
            Provider::S3 => "the credentials, the endpoint or a variable `AWS_*` are malformed".to_owned(),
            Provider::Gcs => "the credentials are not the JSON key of a service account".to_owned(),
            Provider::Azure => {
                "`storage.tiered.remote.account` is missing, or its key or SAS token is malformed".to_owned()
            }
        })
    })
}

/// What a client is built from.
struct Sources<'a> {
    provider: Provider,
    access: &'a StoreAccess,
    /// The text of the file.
    credentials: Option<&'a str>,
    variables: &'a Variables,
}

impl Sources<'_> {
    fn endpoint(&self) -> Option<&str> {
        let endpoint = self.access.endpoint.as_deref().or_else(|| self.variables.endpoint(self.provider));
        endpoint.map(|endpoint| endpoint.trim_end_matches('/'))
    }

    fn options(&self) -> Result<ClientOptions, Cause> {
        let options = ClientOptions::new().with_timeout(TIMEOUT);
        let options = options.with_allow_http(self.endpoint().is_some_and(|endpoint| endpoint.starts_with("http://")));
        let bundle = self.variables.get("AWS_CA_BUNDLE").filter(|_| self.provider == Provider::S3).map(Path::new);
        let trusted =
            self.access.authorities.as_deref().or(bundle).map(authorities).transpose().map_err(Cause::Other)?;
        Ok(trusted.into_iter().flatten().fold(options, ClientOptions::with_root_certificate))
    }

    fn s3(&self) -> Result<AmazonS3Builder, Cause> {
        use AmazonS3ConfigKey::{Endpoint, S3Endpoint, SkipSignature, Token};
        let mut builder = AmazonS3Builder::new();
        for (key, value) in self.variables.configs("AWS_") {
            // A token from the environment does not belong to the keys in the file. Keys win over every role.
            let is_replaced = self.credentials.is_some() && matches!(key, Token | SkipSignature);
            if !is_replaced && !matches!(key, Endpoint | S3Endpoint) {
                builder = builder.with_config(key, value);
            }
        }
        if let Some(file) = self.credentials {
            builder = with_profile(builder, file, self.variables.get("AWS_PROFILE").unwrap_or("default"))?;
        }
        builder = self.endpoint().into_iter().fold(builder, AmazonS3Builder::with_endpoint);
        builder = self.access.region.iter().fold(builder, AmazonS3Builder::with_region);
        // The store checks a CRC instead of SHA-256. That hash took most of the processor time of an upload, and
        // kept a thread of the runtime from other work for 0.1 s.
        builder = builder.with_unsigned_payload(true).with_checksum_algorithm(Checksum::CRC64NVME);
        // A request for many deletions can hide its errors in the body of a success.
        Ok(builder.with_disable_bulk_delete(true))
    }

    fn gcs(&self) -> GoogleCloudStorageBuilder {
        // Apart from the endpoint, all its variables are about credentials.
        let builder = if let Some(key) = self.credentials {
            GoogleCloudStorageBuilder::new().with_service_account_key(key)
        } else {
            let account = self.variables.get("SERVICE_ACCOUNT").map(|path| (GoogleConfigKey::ServiceAccount, path));
            let configs = account.into_iter().chain(self.variables.configs("GOOGLE_"));
            configs.fold(GoogleCloudStorageBuilder::new(), |builder, (key, value)| builder.with_config(key, value))
        };
        self.endpoint().into_iter().fold(builder, GoogleCloudStorageBuilder::with_base_url)
    }

    fn azure(&self) -> MicrosoftAzureBuilder {
        use AzureConfigKey::{AccountName, EncryptionKey, SasKey, UseEmulator, UseFabricEndpoint};
        let mut builder = MicrosoftAzureBuilder::new();
        for (key, value) in self.variables.configs("AZURE_") {
            let counts = match key {
                UseEmulator => self.access.endpoint.is_none(),
                AccountName | EncryptionKey | UseFabricEndpoint => true,
                _ => self.credentials.is_none(),
            };
            if counts {
                builder = builder.with_config(key, value);
            }
        }
        builder = match self.credentials {
            Some(token) if token.contains("sig=") => builder.with_config(SasKey, token),
            Some(key) => builder.with_access_key(key),
            None => self
                .variables
                .get("IDENTITY_ENDPOINT")
                .into_iter()
                .fold(builder, MicrosoftAzureBuilder::with_msi_endpoint),
        };
        builder = self.endpoint().map(str::to_owned).into_iter().fold(builder, MicrosoftAzureBuilder::with_endpoint);
        self.access.account.iter().fold(builder, MicrosoftAzureBuilder::with_account)
    }
}

/// The certificates in a file.
pub(crate) fn authorities(path: &Path) -> Result<Vec<Certificate>, String> {
    let unusable = |reason: &str| format!("cannot take the authorities in `{}`: {reason}", path.display());
    let file = std::fs::read(path).map_err(|error| unusable(&error.to_string()))?;
    let certificates = Certificate::from_pem_bundle(&file).ok().filter(|certificates| !certificates.is_empty());
    certificates.ok_or_else(|| unusable("it has no certificate in PEM"))
}

/// Takes the keys of a profile from a file like `~/.aws/credentials`.
fn with_profile(builder: AmazonS3Builder, file: &str, profile: &str) -> Result<AmazonS3Builder, Cause> {
    let value = |name| profile_value(file, profile, name);
    let (Some(id), Some(secret)) = (value("aws_access_key_id"), value("aws_secret_access_key")) else {
        return Err(Cause::Credentials(format!(
            "the profile `{profile}` lacks `aws_access_key_id` or `aws_secret_access_key`"
        )));
    };
    let builder = value("aws_session_token").into_iter().fold(builder, AmazonS3Builder::with_token);
    Ok(builder.with_access_key_id(id).with_secret_access_key(secret))
}

/// Lines before the first section count for every profile.
fn profile_value<'a>(file: &'a str, profile: &str, wanted: &str) -> Option<&'a str> {
    let mut counts = true;
    file.split(['\n', '\r']).map(str::trim).find_map(|line| {
        if let Some(section) = line.strip_prefix('[') {
            counts = section.trim_end_matches(']').trim() == profile;
        }
        let (name, value) = line.split_once('=')?;
        (counts && name.trim().eq_ignore_ascii_case(wanted)).then(|| value.trim().trim_matches('"'))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only builders are made here. No test sends a request.
    fn sources<'a>(
        provider: Provider,
        access: &'a StoreAccess,
        file: &'a str,
        variables: &'a Variables,
    ) -> Sources<'a> {
        Sources { provider, access, credentials: Some(file), variables }
    }

    fn variables(text: &str) -> Variables {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        Variables::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
    }

    #[test]
    fn the_file_replaces_only_credentials_and_the_setting_wins_over_every_endpoint() {
        let variables = variables(
            "AWS_ACCESS_KEY_ID=other AWS_SESSION_TOKEN=other AWS_SERVER_SIDE_ENCRYPTION=aws:kms \
             AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true AWS_ENDPOINT_URL_S3=http://127.0.0.1:2 AWS_ENDPOINT_URL=http://127.0.0.1:3",
        );
        for (setting, endpoint) in [(Some("http://127.0.0.1:1"), "http://127.0.0.1:1"), (None, "http://127.0.0.1:2")] {
            let access = StoreAccess { endpoint: setting.map(str::to_owned), ..StoreAccess::default() };
            let file = "aws_access_key_id=own\naws_secret_access_key=own";
            let builder = sources(Provider::S3, &access, file, &variables).s3().unwrap();
            let value = |name: &str| builder.get_config_value(&name.parse().unwrap()).unwrap_or_default();
            assert_eq!(
                ["access_key_id", "token", "endpoint", "aws_endpoint_url_s3"].map(value),
                ["own", "", endpoint, ""]
            );
            assert_eq!(["server_side_encryption", "virtual_hosted_style_request"].map(value), ["aws:kms", "true"]);
        }
    }

    #[test]
    fn the_file_keeps_the_account_and_the_endpoint_of_the_other_providers() {
        let variables = variables(
            "AZURE_STORAGE_ACCOUNT_NAME=a AZURE_STORAGE_TOKEN=other AZURE_STORAGE_ENDPOINT=http://127.0.0.1:1 \
             GOOGLE_BASE_URL=http://127.0.0.1:2",
        );
        let access = StoreAccess::default();
        let builder = sources(Provider::Azure, &access, "own", &variables).azure();
        let value = |name: &str| builder.get_config_value(&name.parse().unwrap()).unwrap_or_default();
        assert_eq!(
            ["account_name", "access_key", "token", "endpoint"].map(value),
            ["a", "own", "", "http://127.0.0.1:1"]
        );
        let builder = sources(Provider::Gcs, &access, "own", &variables).gcs();
        assert_eq!(builder.get_config_value(&GoogleConfigKey::BaseUrl).unwrap(), "http://127.0.0.1:2");
    }

    #[test]
    fn a_file_without_authorities_is_named() {
        let (file, access) = (tempfile::NamedTempFile::new().unwrap(), StoreAccess::default());
        let variables = variables(&format!("AWS_CA_BUNDLE={}", file.path().display()));
        let error = sources(Provider::S3, &access, "", &variables).options().unwrap_err().to_string();
        assert!(error.contains("has no certificate"), "{error}");
    }

    #[test]
    fn only_the_lines_of_the_profile_count() {
        let file = "[other]\r\nkey = a\r\n# key = b\r\n[default]\r\n KEY=c= \r\n";
        assert_eq!(
            ["default", "other", "third"].map(|it| profile_value(file, it, "key")),
            [Some("c="), Some("a"), None]
        );
        assert_eq!(profile_value("key=d", "default", "key"), Some("d"));
    }
}
