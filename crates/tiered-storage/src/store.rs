//! The operations that an archive needs of an object store, and their errors.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use thiserror::Error;

/// The result of a request.
pub type StoreFuture<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// A bucket or a folder. Names have `/` between their parts. Every request ends within a bounded time.
pub trait Store: fmt::Debug + Send + Sync {
    /// Where it is, such as `s3://bucket/prefix`. It has no secret.
    fn url(&self) -> &str;
    /// Stores an object durably. Readers see all of it or nothing.
    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> StoreFuture<'a, ()>;
    /// Reads an object, or the part of a range that the object has.
    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Bytes>;
    /// The size of an object.
    fn size<'a>(&'a self, name: &'a str) -> StoreFuture<'a, u64>;
    /// The objects in a folder and below it, by their names within it.
    fn list<'a>(&'a self, folder: &'a str) -> StoreFuture<'a, Vec<Listed>>;
    /// The names of the outermost folders.
    fn folders(&self) -> StoreFuture<'_, Vec<String>>;
    /// Deletes an object. A missing one counts as deleted.
    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()>;
}

/// Opens stores with the credentials of this process.
pub trait Stores: fmt::Debug + Send + Sync {
    /// The store at `url`. This sends no request.
    ///
    /// # Errors
    /// Says in one line what is wrong with the URL.
    fn open(&self, url: &str) -> Result<Arc<dyn Store>, String>;
}

/// An object in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its name within the listed folder.
    pub name: String,
    /// Its size.
    pub bytes: u64,
}

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is the function of `Store` with its name")]
pub enum Operation {
    Put,
    Get,
    List,
    Delete,
}

impl Operation {
    /// Its name in texts and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "write",
            Self::Get => "read",
            Self::List => "list",
            Self::Delete => "delete",
        }
    }
}

/// A request has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("cannot {} in {url}: {cause}", operation.name())]
pub struct StoreError {
    /// The store.
    pub url: String,
    /// The kind of the request.
    pub operation: Operation,
    /// Why it failed.
    pub cause: Cause,
}

/// Why a request has failed. Each text has the remedy.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Cause {
    /// Some stores say this of a missing bucket, too.
    #[error("not found. Check that the bucket exists, or that the drive is mounted")]
    Missing,
    /// The store says so.
    #[error("the bucket does not exist. Create it, or correct `storage.tiered.remote.bucket`")]
    NoBucket,
    /// The store asks for fewer requests.
    #[error("the store throttles requests. The server tries again more slowly")]
    Throttled,
    /// The credentials lack a right.
    #[error("denied. The credentials need {right}")]
    Denied {
        /// The provider's name of the right.
        right: &'static str,
    },
    /// The credentials are missing, expired or wrong.
    #[error("{0}. Put valid credentials into `storage.tiered.remote.credentials.file`, which needs no restart")]
    Credentials(String),
    /// The bucket is in this region, if the store says so.
    #[error("the bucket is in another region. Set `storage.tiered.remote.region`{}", .0.as_ref().map(|it| format!(" to `{it}`")).unwrap_or_default())]
    WrongRegion(Option<String>),
    /// The clocks differ by so many minutes.
    #[error("the clock of this server differs from the store's by {0} minutes. Set the clock")]
    ClockSkew(u64),
    /// A rule has moved the object to a storage class that cannot be read at once.
    #[error("the object is in a deep archive class. Retrieve it, and remove the lifecycle rule that moved it")]
    Frozen,
    /// No more bytes fit, or the store is read-only.
    #[error("the store is full or read-only. Free space there, or raise its quota")]
    Full,
    /// There was no answer.
    #[error("{0}. Check the network and `storage.tiered.remote.endpoint`")]
    Unreachable(String),
    /// Any other failure.
    #[error("{0}")]
    Other(String),
}
