//! S3, GCS, Azure and a local folder as stores of an archive.
//!
//! A URL names a store: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or `file:///path`. The
//! endpoint and the credentials never come from a URL, only from the settings and the environment of the process.

mod bucket;
mod clients;
mod folder;
mod measured;
mod refusals;
mod turns;
mod umask;
mod url;
mod variables;

use std::path::PathBuf;
use std::sync::Arc;

use liftbridge_tiered_storage::{Store, Stores};

use bucket::BucketStore;
use folder::FolderStore;
use measured::Measured;
pub use umask::narrow_umask;
pub use url::{Provider, StoreUrl};

/// How this process reaches the stores of one provider. It reaches others by their usual environment variables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreAccess {
    /// The provider that the other fields are for. `None` = any.
    pub provider: Option<Provider>,
    /// The address of a store that is not the provider's own.
    pub endpoint: Option<String>,
    /// The region of an S3 bucket.
    pub region: Option<String>,
    /// The storage account at Azure.
    pub account: Option<String>,
    /// The file with the credentials. It is read again when it changes.
    pub credentials_file: Option<PathBuf>,
    /// The file with the authorities that are trusted besides those of the system.
    pub authorities: Option<PathBuf>,
}

impl StoreAccess {
    /// Reads the file with the authorities, as the first request will.
    ///
    /// # Errors
    /// When it cannot be read, or has no certificate.
    pub fn check_authorities(&self) -> Result<(), String> {
        self.authorities.as_deref().map_or(Ok(()), |path| clients::authorities(path).map(drop))
    }
}

impl Stores for StoreAccess {
    fn open(&self, url: &str) -> Result<Arc<dyn Store>, String> {
        let url: StoreUrl = url.parse()?;
        let text = url.to_string();
        Ok(match url {
            StoreUrl::Folder(root) => Arc::new(Measured::new(FolderStore::new(text, root))),
            StoreUrl::Bucket { provider, bucket, prefix } => {
                let access =
                    if self.provider.is_none_or(|own| own == provider) { self.clone() } else { Self::default() };
                Arc::new(Measured::new(BucketStore::new(text, (provider, bucket, prefix), access)))
            }
        })
    }
}
