//! The live view of a stream.

use std::convert::Infallible;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::call::Call;
use super::message_view::view;
use super::messages::{request, text_of};
use crate::context::Caller;
use crate::parameters::header_text;
use crate::read::{Filter, Item, Reader};
use crate::refusal::{Code, Refusal};

/// The live view sends this many messages a second, and counts the others.
const LIVE_MESSAGES_PER_SECOND: usize = 50;
/// The least time between two events of the live view.
const EVENT_INTERVAL: Duration = Duration::from_millis(200);
/// After this time without a message, the live view sends its position. That keeps proxies from closing it.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// New messages as Server-Sent Events. The id of an event is the position after it, so the page resumes without a gap.
pub(super) async fn live(call: &Call<'_>) -> Result<Response, Refusal> {
    let (views, owner) = (&call.console.live_views, Some(call.caller.owner()));
    let place = views.try_take(owner, 1).ok_or_else(|| views.refuse(owner))?;
    let resumed = Some(header_text(&call.head.headers, "last-event-id")).filter(|id| !id.is_empty());
    let reader = Reader::open(&call.console.api, &request(call, resumed.unwrap_or(call.text("from")))?).await?;
    let filter = Arc::new(Filter::new(|name| call.text(name))?);
    let mut live = Box::new(Live {
        reader,
        caller: call.client(),
        filter,
        second: Instant::now(),
        taken: 0,
        messages: Vec::new(),
        skipped: 0,
    });
    let first = live.event();
    let rest = stream::unfold((live, place), async |(mut live, place)| {
        live.gather().await.ok()?;
        Some((live.event(), (live, place)))
    });
    let events =
        stream::iter([first]).chain(rest.take_until(call.console.api.lifetime.stopping.clone().cancelled_owned()));
    let headers = [("content-type", "text/event-stream"), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(events.map(Ok::<_, Infallible>))).into_response())
}

struct Live {
    reader: Reader,
    caller: Caller,
    filter: Arc<Filter>,
    /// When the present second began, and how many messages were taken in it.
    second: Instant,
    taken: usize,
    /// The content of the next event.
    messages: Vec<Value>,
    skipped: u64,
}

impl Live {
    /// Reads until the next event is due.
    async fn gather(&mut self) -> Result<(), Refusal> {
        let began = Instant::now();
        loop {
            let has_news = !self.messages.is_empty() || self.skipped > 0;
            let due = began + if has_news { EVENT_INTERVAL } else { HEARTBEAT_INTERVAL };
            // On a busy stream the wait is always ready, and would never time out.
            if Instant::now() >= due {
                return Ok(());
            }
            match timeout_at(due, self.reader.wait()).await {
                Ok(Ok(())) => self.take_items().await,
                // The page gets what was read. The next wait meets the same refusal.
                Ok(Err(refusal)) if has_news && refusal.code == Code::Unavailable => return Ok(()),
                Ok(Err(refusal)) => return Err(refusal),
                Err(_) => return Ok(()),
            }
        }
    }

    /// Takes at least one item.
    async fn take_items(&mut self) {
        if self.second.elapsed() >= Duration::from_secs(1) {
            (self.second, self.taken) = (Instant::now(), 0);
        }
        if self.taken >= LIVE_MESSAGES_PER_SECOND && !self.filter.looks_at_values() {
            while let Some((_, item)) = self.reader.take_item() {
                self.skipped += u64::from(matches!(item, Item::Message(record) if self.filter.passes_head(&record)));
            }
            return;
        }
        let filter = Arc::clone(&self.filter);
        let step = self.reader.decode_step();
        let outputs = step.run(move |decoding, record| filter.apply(record, Some(decoding))).await;
        if outputs.each.is_empty() {
            // The next item is a gap, which the view does not show.
            self.reader.take_item();
        }
        for found in outputs.each {
            let Some(((partition, _), found)) = self.reader.take_item().zip(found) else { continue };
            if self.taken < LIVE_MESSAGES_PER_SECOND {
                self.messages.push(found.render(&self.caller, move |found| view(partition, &found)).await);
            } else {
                self.skipped += 1;
            }
            self.taken += 1;
        }
    }

    fn event(&mut self) -> String {
        let data = json!({ "messages": take(&mut self.messages), "skipped": take(&mut self.skipped) });
        format!("data: {data}\nid: {}\n\n", text_of(self.reader.position()))
    }
}
