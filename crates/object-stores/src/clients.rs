//! Builds the clients of `object_store` from the settings, the file with the credentials and the environment.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_tiered_storage::Cause;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use crate::StoreAccess;
use crate::refusals::Connector;
use crate::url::Provider;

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
    drop(rustls::crypto::ring::default_provider().install_default());
    let credentials = credentials.map(|text| text.trim_start_matches('\u{feff}').trim());
    let variable = ["AWS_ENDPOINT_URL", "AWS_ENDPOINT"].iter().find_map(|name| std::env::var(name).ok());
    let endpoint = access.endpoint.clone().or(variable.filter(|_| provider == Provider::S3));
    let endpoint = endpoint.as_deref().map(|endpoint| endpoint.trim_end_matches('/'));
    let options = ClientOptions::new().with_timeout(TIMEOUT);
    let options = options.with_allow_http(endpoint.is_some_and(|endpoint| endpoint.starts_with("http://")));
    // `measured` repeats requests. It signs them anew, and sees every answer.
    let once = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let built: object_store::Result<Arc<dyn ObjectStore>> = match provider {
        Provider::S3 => {
            let mut builder = with_profile(AmazonS3Builder::from_env(), credentials)?.with_bucket_name(bucket);
            builder = endpoint.into_iter().fold(builder, AmazonS3Builder::with_endpoint);
            builder = access.region.iter().fold(builder, AmazonS3Builder::with_region);
            // The store checks a CRC instead of SHA-256. That hash took most of the processor time of an upload, and
            // kept a thread of the runtime from other work for 0.1 s.
            builder = builder.with_unsigned_payload(true).with_checksum_algorithm(Checksum::CRC64NVME);
            // A request for many deletions can hide its errors in the body of a success.
            let builder = builder.with_disable_bulk_delete(true).with_client_options(options).with_retry(once);
            builder.with_http_connector(Connector).build().map(|it| Arc::new(it) as _)
        }
        Provider::Gcs => {
            let builder = credentials.map_or_else(GoogleCloudStorageBuilder::from_env, |key| {
                GoogleCloudStorageBuilder::new().with_service_account_key(key)
            });
            let builder = endpoint.into_iter().fold(builder, GoogleCloudStorageBuilder::with_base_url);
            let builder = builder.with_bucket_name(bucket).with_client_options(options).with_retry(once);
            builder.with_http_connector(Connector).build().map(|it| Arc::new(it) as _)
        }
        Provider::Azure => {
            let mut builder = match credentials {
                Some(token) if token.contains("sig=") => {
                    MicrosoftAzureBuilder::new().with_config(AzureConfigKey::SasKey, token)
                }
                Some(key) => MicrosoftAzureBuilder::new().with_access_key(key),
                None => MicrosoftAzureBuilder::from_env(),
            };
            builder = endpoint.map(str::to_owned).into_iter().fold(builder, MicrosoftAzureBuilder::with_endpoint);
            builder = access.account.iter().fold(builder, MicrosoftAzureBuilder::with_account);
            let builder = builder.with_container_name(bucket).with_client_options(options).with_retry(once);
            builder.with_http_connector(Connector).build().map(|it| Arc::new(it) as _)
        }
    };
    // The text of the error may quote the credentials.
    built.map_err(|_| {
        Cause::Credentials(match provider {
            Provider::S3 => "the credentials or the endpoint are malformed".to_owned(),
            Provider::Gcs => "the credentials are not the JSON key of a service account".to_owned(),
            Provider::Azure => {
                "`storage.tiered.remote.account` is missing, or its key or SAS token is malformed".to_owned()
            }
        })
    })
}

/// Takes the keys of the profile in `AWS_PROFILE`, or else of `default`, from a file like `~/.aws/credentials`.
fn with_profile(builder: AmazonS3Builder, file: Option<&str>) -> Result<AmazonS3Builder, Cause> {
    let Some(file) = file else { return Ok(builder) };
    let profile = std::env::var("AWS_PROFILE").unwrap_or_else(|_| "default".to_owned());
    let value = |name| profile_value(file, &profile, name);
    let (Some(id), Some(secret)) = (value("aws_access_key_id"), value("aws_secret_access_key")) else {
        return Err(Cause::Credentials(format!(
            "the profile `{profile}` lacks `aws_access_key_id` or `aws_secret_access_key`"
        )));
    };
    // A new builder, because a token from the environment does not belong to these keys.
    let region = builder.get_config_value(&AmazonS3ConfigKey::Region);
    let builder = region.into_iter().fold(AmazonS3Builder::new(), AmazonS3Builder::with_region);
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
