//! Tokens of an OpenID Connect issuer, and when its keys are read.

mod claims;
mod download;
mod keys;

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Identity, InvalidToken, Jws, StoreAnswer, StoreError, TokenIssuer};
use liftbridge_types::Timestamp;
use parking_lot::Mutex;

use crate::config::OidcConfig;
use download::Download;
use keys::{Algorithm, Keys};

/// After this time, the next token makes the server read the keys again.
const KEYS_FRESH_FOR: Duration = Duration::from_secs(10 * 60);
/// While the issuer is away, its keys count until this time after they were read.
const KEYS_VALID_FOR: Duration = Duration::from_secs(60 * 60);
/// Any client can send a token with an unknown key. That must not flood the issuer.
const READ_INTERVAL_MIN: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Issuer {
    config: OidcConfig,
    download: Arc<Download>,
    known: Arc<Mutex<Known>>,
    /// The time of the last attempt to read the keys. It is locked during an attempt.
    attempt: Arc<tokio::sync::Mutex<Option<Timestamp>>>,
}

#[derive(Debug, Default)]
struct Known {
    keys: Option<(Arc<Keys>, Timestamp)>,
    /// Why the last attempt failed.
    failure: Option<StoreError>,
}

impl Issuer {
    pub(crate) fn open(config: &OidcConfig) -> Result<Self, StoreError> {
        let download = Arc::new(Download::new(config)?);
        Ok(Self { config: config.clone(), download, known: Arc::default(), attempt: Arc::default() })
    }

    async fn check_signature(
        &self,
        token: &Jws<'_>,
        algorithm: &Algorithm,
        now: Timestamp,
    ) -> Result<Result<(), InvalidToken>, StoreError> {
        let known = || self.known.lock().keys.clone().filter(|(_, read)| is_within(KEYS_VALID_FOR, *read, now));
        let first = known().map(|(keys, read)| (keys.check(token, algorithm), read));
        let mut attempt = match first {
            Some((Ok(()), read)) if is_within(KEYS_FRESH_FOR, read, now) => return Ok(Ok(())),
            // Only one good token waits for an issuer that may be away.
            Some((Ok(()), _)) => match Arc::clone(&self.attempt).try_lock_owned() {
                Ok(attempt) => attempt,
                Err(_) => return Ok(Ok(())),
            },
            // A wrong signature also counts, because some issuers give a new key the id of the old one.
            _ => Arc::clone(&self.attempt).lock_owned().await,
        };
        if attempt.is_some_and(|last| is_within(READ_INTERVAL_MIN, last, now)) {
            drop(attempt);
        } else {
            *attempt = Some(now);
            let (download, known) = (Arc::clone(&self.download), Arc::clone(&self.known));
            // The attempt counts for all callers, so it must not end when this one hangs up.
            let task = tokio::spawn(async move {
                let keys = download.keys().await;
                known.lock().update(keys, now);
                drop(attempt);
            });
            task.await.map_err(|_| StoreError("the server stopped reading the issuer's keys".to_owned()))?;
        }
        let checked = known().map_or(Err(InvalidToken::UNKNOWN_KEY), |(keys, _)| keys.check(token, algorithm));
        match self.known.lock().failure.clone() {
            Some(failure) if checked == Err(InvalidToken::UNKNOWN_KEY) => Err(failure),
            _ => Ok(checked),
        }
    }
}

impl Known {
    fn update(&mut self, keys: Result<Keys, StoreError>, now: Timestamp) {
        match keys {
            Ok(keys) => *self = Self { keys: Some((Arc::new(keys), now)), failure: None },
            Err(failure) => {
                tracing::warn!("cannot read the keys of {failure}");
                self.failure = Some(failure);
            }
        }
    }
}

/// It counts both ways, so that a clock which is set back does not keep old keys.
fn is_within(span: Duration, then: Timestamp, now: Timestamp) -> bool {
    Duration::from_nanos(now.as_nanos().abs_diff(then.as_nanos())) < span
}

impl TokenIssuer for Issuer {
    fn verify<'a>(
        &'a self,
        token: &'a Jws<'a>,
        now: Timestamp,
    ) -> StoreAnswer<'a, Result<(Identity, Timestamp), InvalidToken>> {
        Box::pin(async move {
            let Some(algorithm) = Algorithm::named(&token.algorithm) else {
                return Ok(Err(InvalidToken("the token's algorithm is not accepted")));
            };
            let signed = self.check_signature(token, &algorithm, now).await?;
            Ok(signed.and_then(|()| claims::identity(&self.config, &token.payload, now)))
        })
    }
}

#[cfg(test)]
mod tests;
