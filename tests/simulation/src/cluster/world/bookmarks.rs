//! Clients that set and fetch a cursor through any server, and that commit and fetch the offsets of Kafka's groups.

use liftbridge_broker::{CursorName, FetchCursor, SetCursor};

use super::{Step, World};
use crate::cluster::excuse::Excuse;
use crate::cluster::process::Client;
use crate::cluster::replica::Replica;
use crate::cluster::words::{Bookmark, BookmarkTold, PositionStore, Said, Target};

/// The one group of Kafka's, and the one cursor.
const NAME: &str = "k";
/// How often a client asks for the coordinator although it knows one. Otherwise it asks a server that may be none.
const FIND_PERCENT: u64 = 25;

impl World {
    /// Sends a few requests, which may overlap.
    pub(super) fn use_bookmark(&mut self) -> Step {
        let told: Result<Vec<String>, String> = (0..=self.dice.below(3)).map(|_| self.ask_about_bookmark()).collect();
        Ok(told?.join(", "))
    }

    fn ask_about_bookmark(&mut self) -> Step {
        let is_wanted = |replica: &Replica| replica.is_for_clients() && replica.probe.route().partition.get() == 0;
        let Some(target) = self.some_target(is_wanted) else { return Ok(self.idle("no stream")) };
        if self.excuses(Excuse::Namesake, self.is_ambiguous(target.key)) {
            return Ok(self.idle("no stream"));
        }
        let store = if self.dice.percent(60) { PositionStore::Kafka } else { PositionStore::Cursors };
        let known =
            self.kafka_coordinator.filter(|number| store == PositionStore::Kafka && self.servers[number].serves());
        let finds = store == PositionStore::Kafka && (known.is_none() || self.dice.percent(FIND_PERCENT));
        let Some(number) = known.filter(|_| !finds).or_else(|| self.some_serving()) else {
            return Ok(self.idle("no server serves"));
        };
        if finds {
            let find = |client: Client| async move {
                client.find_coordinator(NAME).await.inspect(|number| client.say(Said::Coordinator(*number)));
            };
            self.serve(number, find)?;
            return Ok(format!("asks server {number} for the coordinator"));
        }
        self.requests += 1;
        let bookmark = Bookmark { store, partition: target.key };
        let request = self.requests;
        let sets = self.dice.percent(50);
        if sets {
            self.rules.bookmarks.on_sent(bookmark, request);
        }
        self.serve(number, |client| async move {
            let told = match sets {
                true => set(&client, store, &target, request.cast_signed()).await.map(|()| BookmarkTold::Stored),
                false => find(&client, store, &target).await.map(|found| BookmarkTold::Found(found.try_into().ok())),
            };
            told.into_iter().for_each(|told| client.say(Said::Bookmark { bookmark, request, told }));
        })?;
        Ok(format!("{} {bookmark:?} on server {number} with request {request}", if sets { "sets" } else { "fetches" }))
    }

    pub(super) fn on_bookmark(&mut self, bookmark: Bookmark, request: u64, told: BookmarkTold) -> Result<(), String> {
        if self.excuses(Excuse::Namesake, self.is_ambiguous(bookmark.partition)) || self.has_given_up_positions() {
            return Ok(());
        }
        self.count(if bookmark.store == PositionStore::Kafka {
            "answers about Kafka's offsets"
        } else {
            "answers about cursors"
        });
        match told {
            BookmarkTold::Stored => self.rules.bookmarks.on_stored(bookmark, request, self.requests),
            BookmarkTold::Found(found) => self.rules.bookmarks.on_found(bookmark, request, self.requests, found)?,
        }
        Ok(())
    }
}

async fn set(client: &Client, store: PositionStore, target: &Target, position: i64) -> Option<()> {
    if store == PositionStore::Kafka {
        return client.commit_offset(NAME, target, position).await;
    }
    let (name, stream) = (name_of(target), Some(target.key.stream));
    let set = SetCursor {
        name,
        position,
        stream,
        reset: false,
        member: None,
        connection_id: None,
        owner: None,
        transaction: None,
        copy: None,
    };
    client.broker.cursors().set_cursor(client.admit(set)).await.ok()
}

async fn find(client: &Client, store: PositionStore, target: &Target) -> Option<i64> {
    if store == PositionStore::Kafka {
        return client.fetch_offset(NAME, target).await;
    }
    let fetch = FetchCursor { name: name_of(target), reader: None, connection_id: None };
    client.broker.cursors().fetch_cursor(client.admit(fetch)).await.ok().map(|found| found.position)
}

fn name_of(Target { name, key }: &Target) -> CursorName {
    CursorName { cursor: NAME.to_owned(), stream: name.to_string(), partition: key.partition.to_wire() }
}
