//! An object store in memory, which all servers of a world share. Its requests take time, and some fail before or
//! after their effect.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_dice::Dice;
use liftbridge_tiered_storage::{Cause, Listed, Operation, Store, StoreError, StoreFuture, Stores};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until};

use super::tables::Saboteur;

pub(super) const URL: &str = "s3://simulated";
const DELAY_MAX_MS: u64 = 40;
const FAULT_PERCENT: u64 = 2;

/// What the store has, and what has happened to it.
#[derive(Debug, Default)]
pub(super) struct Objects {
    pub(super) stored: BTreeMap<String, Bytes>,
    pub(super) deleted: BTreeSet<String>,
    pub(super) overwritten: BTreeSet<String>,
    /// Whether no request fails any more.
    pub(super) is_mended: bool,
    pub(super) saboteur: Option<Saboteur>,
}

impl Objects {
    pub(super) fn put(&mut self, name: &str, content: Bytes) {
        if self.stored.insert(name.to_owned(), content).is_some() || self.deleted.contains(name) {
            self.overwritten.insert(name.to_owned());
        }
    }

    pub(super) fn delete(&mut self, name: &str) {
        self.stored.remove(name);
        self.deleted.insert(name.to_owned());
    }

    /// Carries out a request with the planted fault, if there is one for this object.
    fn sabotaged<T>(&mut self, name: &str, request: impl FnOnce(&mut Saboteur, &mut Self) -> T) -> Option<T> {
        let mut saboteur = self.saboteur.take_if(|_| name.contains("/tables/"))?;
        let result = request(&mut saboteur, self);
        self.saboteur = Some(saboteur);
        Some(result)
    }
}

/// A handle to the store.
#[derive(Clone, Debug)]
pub(super) struct Bucket {
    objects: Arc<Mutex<Objects>>,
    dice: Arc<Mutex<Dice>>,
}

impl Bucket {
    pub(super) fn new(seed: u64) -> Self {
        Self { objects: Arc::default(), dice: Arc::new(Mutex::new(Dice::new(seed))) }
    }

    pub(super) fn objects(&self) -> MutexGuard<'_, Objects> {
        self.objects.lock()
    }

    fn request<'a, T: Send>(
        &'a self,
        operation: Operation,
        effect: impl FnOnce(&mut Objects) -> Option<T> + Send + 'a,
    ) -> StoreFuture<'a, T> {
        let answer = async move {
            self.travel().await?;
            let result = effect(&mut self.objects.lock());
            self.travel().await?;
            result.ok_or(Cause::Missing)
        };
        Box::pin(async move { answer.await.map_err(|cause| StoreError { url: URL.to_owned(), operation, cause }) })
    }

    /// The way of a request or of its answer, in the virtual time of its server.
    async fn travel(&self) -> Result<(), Cause> {
        let arrival = Instant::now() + Duration::from_millis(self.dice.lock().below(DELAY_MAX_MS));
        sleep_until(arrival).await;
        let is_lost = self.dice.lock().percent(FAULT_PERCENT) && !self.objects().is_mended;
        if is_lost { Err(Cause::Unreachable("a packet is lost".to_owned())) } else { Ok(()) }
    }
}

impl Stores for Bucket {
    fn open(&self, _url: &str) -> Result<Arc<dyn Store>, String> {
        Ok(Arc::new(self.clone()))
    }
}

impl Store for Bucket {
    fn url(&self) -> &str {
        URL
    }

    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> StoreFuture<'a, ()> {
        self.request(Operation::Put, move |objects| {
            let sabotaged = objects.sabotaged(name, |saboteur, objects| saboteur.put(objects, name, content.clone()));
            if sabotaged.is_none() {
                objects.put(name, content);
            }
            sabotaged.unwrap_or(Some(()))
        })
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Bytes> {
        self.request(Operation::Get, move |objects| {
            objects.sabotaged(name, |saboteur, _| saboteur.get(name)).unwrap_or(Some(()))?;
            let object = objects.stored.get(name)?;
            let range = range.unwrap_or(0..u64::MAX);
            let within = |position| usize::try_from(position).unwrap_or(usize::MAX).min(object.len());
            Some(object.slice(within(range.start)..within(range.end)))
        })
    }

    fn size<'a>(&'a self, name: &'a str) -> StoreFuture<'a, u64> {
        self.request(Operation::Get, move |objects| Some(objects.stored.get(name)?.len() as u64))
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreFuture<'a, Vec<Listed>> {
        let listed = move |(name, content): (&String, &Bytes)| {
            let name = name.strip_prefix(folder)?.strip_prefix('/')?.to_owned();
            Some(Listed { name, bytes: content.len() as u64 })
        };
        self.request(Operation::List, move |objects| Some(objects.stored.iter().filter_map(listed).collect()))
    }

    fn folders(&self) -> StoreFuture<'_, Vec<String>> {
        unreachable!("only a restore looks for clusters")
    }

    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        self.request(Operation::Delete, move |objects| {
            if objects.sabotaged(name, |saboteur, objects| saboteur.delete(objects, name)).is_none() {
                objects.delete(name);
            }
            Some(())
        })
    }
}
