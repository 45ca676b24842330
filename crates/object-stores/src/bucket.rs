//! A bucket as a store.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::TryStreamExt;
use liftbridge_tiered_storage::{Cause, Listed, Operation};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use tokio::sync::Mutex;

use crate::measured::{Failed, Requests};
use crate::refusals::{failed, is_beyond_end};
use crate::url::Provider;
use crate::{StoreAccess, clients};

/// How often the file with the credentials is read.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// The longest request that is neither an upload nor a list.
const SMALL_REQUEST_MAX: Duration = Duration::from_secs(20);
/// The longest list. It has about 5,000 objects a second.
const LIST_MAX: Duration = Duration::from_hours(1);

pub(crate) struct BucketStore {
    url: String,
    provider: Provider,
    bucket: String,
    prefix: Path,
    is_region_set: bool,
    state: Mutex<State>,
}

struct State {
    access: StoreAccess,
    /// The client with the credentials that it was built from, and when those were last read.
    client: Option<(Arc<dyn ObjectStore>, Option<String>, Instant)>,
}

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl BucketStore {
    pub(crate) fn new(
        url: String,
        (provider, bucket, prefix): (Provider, String, String),
        access: StoreAccess,
    ) -> Self {
        let is_region_set = access.region.is_some() || std::env::var_os("AWS_REGION").is_some();
        Self {
            url,
            provider,
            bucket,
            prefix: prefix.into(),
            is_region_set,
            state: Mutex::new(State { access, client: None }),
        }
    }

    async fn client(&self) -> Result<Arc<dyn ObjectStore>, Cause> {
        let state = &mut *self.state.lock().await;
        if let Some((client, ..)) = state.client.as_ref().filter(|(.., read)| read.elapsed() < RELOAD_INTERVAL) {
            return Ok(Arc::clone(client));
        }
        let credentials = match &state.access.credentials_file {
            Some(path) => Some(
                tokio::fs::read_to_string(path)
                    .await
                    .map_err(|error| Cause::Credentials(format!("`{}` cannot be read: {error}", path.display())))?,
            ),
            None => None,
        };
        let client = match state.client.take() {
            Some((client, known, _)) if known == credentials => client,
            _ => clients::build(self.provider, &self.bucket, &state.access, credentials.as_deref())?,
        };
        state.client = Some((Arc::clone(&client), credentials, Instant::now()));
        Ok(client)
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    async fn request<T, F>(
        &self,
        operation: Operation,
        send: impl FnOnce(Arc<dyn ObjectStore>) -> F,
    ) -> Result<T, Failed>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let time = if matches!(operation, Operation::Put | Operation::List) { LIST_MAX } else { SMALL_REQUEST_MAX };
        let answer = tokio::time::timeout(time, send(self.client().await?)).await;
        let answer = answer.map_err(|_| Cause::Unreachable(format!("no answer within {} s", time.as_secs())))?;
        let mut failure = match answer {
            Ok(answer) => return Ok(answer),
            Err(error) => failed(&error, self.provider, operation),
        };
        let state = &mut *self.state.lock().await;
        match &mut failure.cause {
            Cause::WrongRegion(region @ Some(_)) if !self.is_region_set => {
                (state.access.region, state.client, failure.is_passing) = (region.clone(), None, true);
            }
            // Without other credentials, the client asks the machine's metadata service, which may not exist.
            Cause::Unreachable(text) if state.access.credentials_file.is_none() => {
                text.push_str(" (or no credentials were found)");
            }
            _ => {}
        }
        Err(failure)
    }
}

impl Requests for BucketStore {
    fn url(&self) -> &str {
        &self.url
    }

    async fn put(&self, name: &str, content: Bytes) -> Result<(), Failed> {
        let put = |client: Arc<dyn ObjectStore>| async move { client.put(&self.path(name), content.into()).await };
        self.request(Operation::Put, put).await.map(drop)
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, Failed> {
        let get = |client: Arc<dyn ObjectStore>| async move {
            let Some(range) = range else { return client.get(&self.path(name)).await?.bytes().await };
            let read = client.get_range(&self.path(name), range).await;
            read.or_else(|error| if is_beyond_end(&error) { Ok(Bytes::new()) } else { Err(error) })
        };
        self.request(Operation::Get, get).await
    }

    async fn size(&self, name: &str) -> Result<u64, Failed> {
        let head = |client: Arc<dyn ObjectStore>| async move { client.head(&self.path(name)).await };
        Ok(self.request(Operation::Get, head).await?.size)
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, Failed> {
        let folder = self.path(folder);
        let (objects, skipped) = (|client: Arc<dyn ObjectStore>| client.list(Some(&folder)), folder.as_ref().len() + 1);
        let listed = move |object: object_store::ObjectMeta| Listed {
            name: object.location.as_ref().get(skipped..).unwrap_or_default().to_owned(),
            bytes: object.size,
        };
        self.request(Operation::List, |client| objects(client).map_ok(listed).try_collect()).await
    }

    async fn folders(&self) -> Result<Vec<String>, Failed> {
        let prefix = Some(&self.prefix).filter(|prefix| !prefix.as_ref().is_empty());
        let list = |client: Arc<dyn ObjectStore>| async move { client.list_with_delimiter(prefix).await };
        let folders = self.request(Operation::List, list).await?.common_prefixes;
        Ok(folders.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    async fn delete(&self, name: &str) -> Result<(), Failed> {
        let delete = |client: Arc<dyn ObjectStore>| async move { client.delete(&self.path(name)).await };
        self.request(Operation::Delete, delete).await
    }
}
