//! The URLs of stores. The cluster's metadata has them, so each store has exactly one spelling.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// The protocol of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// Amazon S3, and stores that speak its protocol.
    S3,
    /// Google Cloud Storage.
    Gcs,
    /// Azure Blob Storage.
    Azure,
}

const SCHEMES: [(Provider, &str); 3] = [(Provider::S3, "s3"), (Provider::Gcs, "gs"), (Provider::Azure, "az")];

/// Where a store is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreUrl {
    /// A folder in a bucket.
    Bucket {
        /// Its protocol.
        provider: Provider,
        /// The bucket, or the container at Azure.
        bucket: String,
        /// The folder, without a `/` at either end. Empty = the whole bucket.
        prefix: String,
    },
    /// A folder on this machine, by its absolute path.
    Folder(PathBuf),
}

impl StoreUrl {
    /// The folder `prefix` in a bucket.
    ///
    /// # Errors
    /// Says which of the names is not legal.
    pub fn bucket(provider: Provider, bucket: &str, prefix: &str) -> Result<Self, String> {
        let is_plain =
            |text: &str, more: &[u8]| text.bytes().all(|it| it.is_ascii_alphanumeric() || more.contains(&it));
        if bucket.is_empty() || !is_plain(bucket, b"-._") {
            return Err("the name of a bucket has only letters, digits, `-`, `.` and `_`".to_owned());
        }
        let parts: Vec<&str> = prefix.split('/').filter(|part| !part.is_empty()).collect();
        if parts.iter().any(|part| !is_plain(part, b"-._=") || matches!(*part, "." | "..")) {
            return Err("a prefix has only letters, digits, `-`, `.`, `_`, `=` and `/`".to_owned());
        }
        Ok(Self::Bucket { provider, bucket: bucket.to_owned(), prefix: parts.join("/") })
    }

    /// A folder on this machine. A relative path starts at the working directory.
    ///
    /// # Errors
    /// When the path is empty or not UTF-8.
    pub fn folder(path: &Path) -> Result<Self, String> {
        let path: PathBuf = std::path::absolute(path).map_err(|error| error.to_string())?.components().collect();
        path.to_str().ok_or("the path of a store must be UTF-8")?;
        Ok(Self::Folder(path))
    }
}

impl FromStr for StoreUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || "a store is `s3://BUCKET`, `gs://BUCKET`, `az://CONTAINER` or `file:///PATH`".to_owned();
        let (scheme, rest) = text.split_once("://").ok_or_else(wrong)?;
        if scheme == "file" && rest.starts_with('/') {
            return Self::folder(Path::new(rest));
        }
        let (provider, _) = SCHEMES.iter().find(|(_, known)| *known == scheme).ok_or_else(wrong)?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        Self::bucket(*provider, bucket, prefix)
    }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => write!(f, "file://{}", path.display()),
            Self::Bucket { provider, bucket, prefix } => {
                let scheme = SCHEMES.iter().find(|(known, _)| known == provider).map_or("", |(_, scheme)| scheme);
                write!(f, "{scheme}://{bucket}{}{prefix}", if prefix.is_empty() { "" } else { "/" })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_has_one_spelling_and_no_secret() {
        let spelled = |text: &str| text.parse::<StoreUrl>().map(|url| url.to_string()).ok();
        assert_eq!(spelled("s3://b//x/y/").as_deref(), Some("s3://b/x/y"));
        assert_eq!(spelled("gs://b/").as_deref(), Some("gs://b"));
        assert_eq!(spelled("file:///mnt//a/").as_deref(), Some("file:///mnt/a"));
        for wrong in ["b", "http://b", "s3://", "s3://key:secret@b", "az://b/../c", "az://b/c?sig=1", "file://a"] {
            assert_eq!(spelled(wrong), None, "{wrong}");
        }
    }
}
