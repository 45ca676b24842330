//! A store in memory. Its requests take random turns, and fail before or after they take effect.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::store::{Cause, Listed, Operation, Store, StoreError, StoreFuture, Stores};

pub(super) const URL: &str = "s3://simulated";

type Objects = BTreeMap<String, Bytes>;

#[derive(Debug)]
pub(super) struct Bucket {
    objects: Mutex<Objects>,
    /// `None` in a copy that answers at once.
    random: Option<Mutex<StdRng>>,
}

impl Bucket {
    pub(super) fn new(seed: u64) -> Self {
        Self { objects: Mutex::default(), random: Some(Mutex::new(StdRng::seed_from_u64(seed))) }
    }

    pub(super) fn frozen_copy(&self) -> Arc<Self> {
        Arc::new(Self { objects: Mutex::new(self.objects.lock().clone()), random: None })
    }

    pub(super) fn index(&self, end: usize) -> usize {
        self.random.as_ref().map_or(0, |random| random.lock().random_range(0..end))
    }

    pub(super) fn happens(&self, percent: u64) -> bool {
        (self.index(100) as u64) < percent
    }

    /// Lets other tasks run, now and then for as long as many rounds take.
    pub(super) async fn pause(&self) {
        for _ in 0..self.index(if self.index(60) == 1 { 600 } else { 6 }) {
            tokio::task::yield_now().await;
        }
    }
}

/// The connection of one process.
#[derive(Clone, Debug)]
pub(super) struct Access {
    pub(super) bucket: Arc<Bucket>,
    pub(super) fault_percent: u64,
}

impl Access {
    fn request<'a, T: Send>(
        &'a self,
        operation: Operation,
        effect: impl FnOnce(&mut Objects) -> Option<T> + Send + 'a,
    ) -> StoreFuture<'a, T> {
        let failed = move |cause| StoreError { url: URL.to_owned(), operation, cause };
        Box::pin(async move {
            self.bucket.pause().await;
            if self.bucket.happens(self.fault_percent / 2) {
                return Err(failed(Cause::Throttled));
            }
            let result = effect(&mut self.bucket.objects.lock());
            self.bucket.pause().await;
            if self.bucket.happens(self.fault_percent / 2) {
                return Err(failed(Cause::Unreachable("the answer is lost".to_owned())));
            }
            result.ok_or_else(|| failed(Cause::Missing))
        })
    }
}

impl Stores for Access {
    fn open(&self, _url: &str) -> Result<Arc<dyn Store>, String> {
        Ok(Arc::new(self.clone()))
    }
}

impl Store for Access {
    fn url(&self) -> &str {
        URL
    }

    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> StoreFuture<'a, ()> {
        self.request(Operation::Put, move |objects| {
            let before = objects.insert(name.to_owned(), content.clone());
            assert!(!name.contains("/data/") || before.is_none_or(|before| before == content), "{name} is used twice");
            Some(())
        })
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Bytes> {
        self.request(Operation::Get, move |objects| {
            let (object, range) = (objects.get(name)?, range.unwrap_or(0..u64::MAX));
            let within = |position| usize::try_from(position).unwrap().min(object.len());
            Some(object.slice(within(range.start)..within(range.end)))
        })
    }

    fn size<'a>(&'a self, name: &'a str) -> StoreFuture<'a, u64> {
        self.request(Operation::Get, move |objects| Some(objects.get(name)?.len() as u64))
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreFuture<'a, Vec<Listed>> {
        self.request(Operation::List, move |objects| {
            let listed = |(name, content): (&String, &Bytes)| {
                Some(Listed {
                    name: name.strip_prefix(folder)?.strip_prefix('/')?.to_owned(),
                    bytes: content.len() as u64,
                })
            };
            Some(objects.iter().filter_map(listed).collect())
        })
    }

    fn folders(&self) -> StoreFuture<'_, Vec<String>> {
        unreachable!("only a restore looks for clusters")
    }

    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        self.request(Operation::Delete, move |objects| {
            objects.remove(name);
            Some(())
        })
    }
}
