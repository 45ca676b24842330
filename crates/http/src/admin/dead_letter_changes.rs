//! Replays and discards dead letters. A request names one letter or says `all`, so no mistake can choose more of them.

use std::time::Duration;

use liftbridge_broker::{DeadLetterCursor, DeadLetterFilter, DeadLetters, IfGone, ReadDeadLetters, Replay};
use liftbridge_queues::Reason;
use serde::{Deserialize, Deserializer, Serialize};
use tokio::time::Instant;

use super::dead_letters::{CURSORS, REASONS, checked_offset, cursor_text, parse_cursor};
use super::queue_changes::refused;
use crate::context::Caller;
use crate::refusal::{Code, Refusal};

/// After this time a request begins no further part of the dead letter stream, and answers with `next`.
const WORK_TIME_MAX: Duration = Duration::from_secs(10);
/// The most letters that an answer names.
const KEPT_MAX: usize = 100;

/// Which letters a request is about.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LetterChoice {
    #[serde(default)]
    all: bool,
    /// With `offset`, the position of one letter in the dead letter stream.
    #[serde(default, deserialize_with = "not_null")]
    partition: Option<i32>,
    #[serde(default, deserialize_with = "not_null")]
    offset: Option<i64>,
    #[serde(default, deserialize_with = "not_null")]
    reason: Option<String>,
    from: Option<String>,
    /// Only for a replay.
    if_gone: Option<String>,
}

#[derive(Clone, Copy)]
enum Treatment {
    Replay(IfGone),
    Discard,
}

/// What has become of the chosen letters.
#[derive(Default, Serialize)]
pub(super) struct Treated {
    replayed: u64,
    published: u64,
    discarded: u64,
    /// How many could not be replayed, and still wait.
    kept_count: usize,
    kept: Vec<KeptLetter>,
    next: Option<String>,
}

#[derive(Serialize)]
struct KeptLetter {
    partition: u32,
    offset: u64,
    obstacle: String,
}

/// A script sends null for a variable that it has not set. That must not remove a condition.
fn not_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

fn wrong(field: &str, allowed: &str) -> Refusal {
    Refusal::new(Code::BadBody, format!("`{field}` must be {allowed}"))
}

impl LetterChoice {
    fn filter(&self) -> Result<DeadLetterFilter, Refusal> {
        let is_one = !self.all && self.partition.is_some() && self.offset.is_some();
        let is_all = self.all && self.partition.is_none() && self.offset.is_none();
        if !is_one && !is_all {
            let error = r#"choose one dead letter as in {"partition":0,"offset":7}, or all with {"all":true}"#;
            return Err(Refusal::new(Code::BadBody, error));
        }

        let mut filter = DeadLetterFilter { partition: self.partition, ..DeadLetterFilter::default() };
        if let Some(offset) = self.offset {
            filter.offset = Some(checked_offset(offset).ok_or_else(|| wrong("offset", "0 or more"))?);
        }
        if let Some(name) = &self.reason {
            filter.reason = Some(Reason::named(name).ok_or_else(|| wrong("reason", REASONS))?);
        }
        Ok(filter)
    }

    fn start(&self) -> Result<DeadLetterCursor, Refusal> {
        match &self.from {
            Some(text) => parse_cursor(text).ok_or_else(|| wrong("from", CURSORS)),
            None => Ok(DeadLetterCursor::default()),
        }
    }
}

impl Treated {
    fn add(&mut self, part: &DeadLetters) {
        self.replayed += part.replayed_count;
        self.published += part.published_count;
        self.discarded += part.discarded_count;
        self.next = part.next.map(cursor_text);
        for letter in &part.letters {
            let Some(obstacle) = &letter.obstacle else { continue };
            self.kept_count += 1;
            if self.kept.len() < KEPT_MAX {
                self.kept.push(KeptLetter {
                    partition: letter.route.partition.get(),
                    offset: letter.record.offset.get(),
                    obstacle: obstacle.to_string(),
                });
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.replayed + self.published + self.discarded == 0 && self.kept.is_empty() && self.next.is_none()
    }
}

pub(super) async fn replay(caller: &Caller, queue: &str, choice: LetterChoice) -> Result<Treated, Refusal> {
    let if_gone = match choice.if_gone.as_deref() {
        None | Some("keep") => IfGone::Keep,
        Some("publish") => IfGone::Publish,
        Some("overwrite") => IfGone::Overwrite,
        Some(_) => return Err(wrong("if_gone", "`keep`, `publish` or `overwrite`")),
    };
    Box::pin(treat(caller, queue, &choice, Treatment::Replay(if_gone))).await
}

pub(super) async fn discard(caller: &Caller, queue: &str, choice: LetterChoice) -> Result<Treated, Refusal> {
    if choice.if_gone.is_some() {
        return Err(Refusal::new(Code::BadBody, "only a replay takes `if_gone`: nothing was discarded"));
    }
    Box::pin(treat(caller, queue, &choice, Treatment::Discard)).await
}

async fn treat(
    Caller { broker, gate }: &Caller,
    queue: &str,
    choice: &LetterChoice,
    treatment: Treatment,
) -> Result<Treated, Refusal> {
    let filter = choice.filter()?;
    let mut from = choice.start()?;
    let deadline = Instant::now() + WORK_TIME_MAX;
    let mut treated = Treated::default();
    loop {
        let letters = ReadDeadLetters { queue: gate.find_queue(broker, queue).await?, filter, from };
        let part = match treatment {
            Treatment::Replay(if_gone) => gate.replay(broker, Replay { letters, if_gone }).await,
            Treatment::Discard => gate.discard(broker, letters).await,
        };
        // The client has to learn what is done. Its request with `next` gets the error.
        if part.is_err() && treated.replayed + treated.published + treated.discarded > 0 {
            break;
        }
        let part = part.map_err(refused)?;
        treated.add(&part);
        match part.next {
            Some(next) if Instant::now() < deadline => from = next,
            _ => break,
        }
    }
    // With `from`, an earlier request may have found the letter.
    if !choice.all && choice.from.is_none() && treated.is_empty() {
        let error = "no dead letter of this queue waits there: it may have been replayed or discarded";
        return Err(Refusal::new(Code::NotFound, error));
    }
    Ok(treated)
}
