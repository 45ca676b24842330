//! The configuration of the archive in an object store.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::ArchiveConfig;
use liftbridge_object_stores::{Provider, StoreAccess, StoreUrl};
use liftbridge_types::duration_text;
use thiserror::Error;

use super::settings::Settings;

/// The settings of the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tiered {
    url: Option<StoreUrl>,
    access: StoreAccess,
    interval: Duration,
    uploads_newest: bool,
    upload_rate: u64,
    read_timeout: Duration,
    cache_bytes: usize,
}

#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum TieredError {
    #[error("`storage.tiered.remote.{missing}` is missing, and `storage.tiered.{given}` requires it")]
    Missing { missing: &'static str, given: &'static str },
    #[error(
        "`storage.tiered.remote.type` is `{0}`, it must be `s3`, `gcs`, `azure` or `local`. For a store that speaks S3, use \
         `s3` with `endpoint`"
    )]
    Type(String),
    #[error("`storage.tiered.remote`: {0}")]
    Url(String),
    #[error("`storage.tiered.remote.endpoint` must begin with `https://` or `http://`, and have no password or query")]
    Endpoint,
    #[error("`storage.tiered.remote.ca`: {0}")]
    Authorities(String),
}

impl Tiered {
    pub(super) fn new(settings: &Settings, warnings: &mut Vec<String>) -> Result<Self, TieredError> {
        let remote = |name: &str| settings.text(&format!("storage.tiered.remote.{name}"));
        let url = url(settings)?;
        let provider = if let Some(StoreUrl::Bucket { provider, .. }) = &url { Some(*provider) } else { None };
        let is_plain =
            |it: &String| (it.starts_with("https://") || it.starts_with("http://")) && !it.contains(['@', '?', ' ']);
        if !remote("endpoint").iter().all(is_plain) {
            return Err(TieredError::Endpoint);
        }
        if url.is_some() && provider != Some(Provider::S3) && remote("region").is_some() {
            warnings.push("`storage.tiered.remote.region` is not used: only S3 needs it".to_owned());
        }
        if settings.flag("storage.tiered.enabled") && !settings.is_given("streams.retention.max.age") {
            warnings.push(format!(
                "messages are deleted after {}, from the object store too: set `streams.retention.max.age` to keep them \
                 longer, or to 0 for ever",
                duration_text(settings.duration("streams.retention.max.age"))
            ));
        }
        let bounded = |name| settings.duration(name).clamp(Duration::from_secs(1), Duration::from_hours(24));
        let access = StoreAccess {
            provider,
            endpoint: remote("endpoint"),
            region: remote("region"),
            account: remote("account"),
            credentials_file: settings.path("storage.tiered.remote.credentials.file"),
            authorities: settings.path("storage.tiered.remote.ca"),
        };
        access.check_authorities().map_err(TieredError::Authorities)?;
        Ok(Self {
            url,
            access,
            interval: bounded("storage.tiered.upload.interval"),
            uploads_newest: settings.flag("storage.tiered.upload.newest"),
            upload_rate: settings.number("storage.tiered.upload.rate"),
            read_timeout: bounded("storage.tiered.read.timeout"),
            cache_bytes: usize::try_from(settings.number("storage.tiered.cache.bytes")).unwrap_or(usize::MAX),
        })
    }

    /// The store, if it is a folder.
    pub(crate) fn folder(&self) -> Option<&std::path::Path> {
        if let Some(StoreUrl::Folder(path)) = &self.url { Some(path) } else { None }
    }

    pub(crate) fn for_broker(&self) -> ArchiveConfig {
        let Self { interval, uploads_newest, upload_rate, read_timeout, cache_bytes, .. } = *self;
        let (stores, url) = (Arc::new(self.access.clone()), self.url.as_ref().map(ToString::to_string));
        ArchiveConfig { stores, url, interval, uploads_newest, upload_rate, read_timeout, cache_bytes }
    }
}

fn url(settings: &Settings) -> Result<Option<StoreUrl>, TieredError> {
    let (bucket, path) = (settings.text("storage.tiered.remote.bucket"), settings.path("storage.tiered.remote.path"));
    let missing = |missing, given| TieredError::Missing { missing, given };
    let provider = match settings.text("storage.tiered.remote.type").map(|text| text.to_ascii_lowercase()).as_deref() {
        None if settings.flag("storage.tiered.enabled") => return Err(missing("type", "enabled")),
        None if bucket.is_some() => return Err(missing("type", "remote.bucket")),
        None if path.is_some() => return Err(missing("type", "remote.path")),
        None => return Ok(None),
        Some("local") => {
            return StoreUrl::folder(&path.ok_or(missing("path", "remote.type"))?).map(Some).map_err(TieredError::Url);
        }
        Some("s3") => Provider::S3,
        Some("gcs") => Provider::Gcs,
        Some("azure") => Provider::Azure,
        Some(other) => return Err(TieredError::Type(other.chars().take(40).collect())),
    };
    let (bucket, prefix) =
        (bucket.ok_or(missing("bucket", "remote.type"))?, settings.text("storage.tiered.remote.prefix"));
    StoreUrl::bucket(provider, &bucket, &prefix.unwrap_or_default()).map(Some).map_err(TieredError::Url)
}
