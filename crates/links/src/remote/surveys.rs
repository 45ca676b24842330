//! A survey asks a source where its streams end. All callers of one moment share one question.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1::{DescribeSourceRequest, SourceStream};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::RemoteCluster;

/// How long a question waits for further callers.
const GATHERING_TIME: Duration = Duration::from_millis(50);
/// A takeover waits for the answer, and its source is usually gone.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);
/// The answers about many streams are large, and must leave a slow link to the batches.
const PAUSE_FOR_EACH_STREAM: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The streams that the source has described, by their names there.
#[derive(Debug)]
pub(crate) struct Survey(BTreeMap<String, SourceStream>);

/// The next question, and the callers that wait for its answer.
#[derive(Debug, Default)]
pub(super) struct NextSurvey {
    streams: BTreeSet<String>,
    callers: Vec<oneshot::Sender<Arc<Survey>>>,
}

impl Survey {
    pub(crate) fn stream(&self, name: &str) -> Option<&SourceStream> {
        self.0.get(name)
    }

    /// How long its callers should wait at least before they ask again.
    pub(crate) fn pause(&self) -> Duration {
        PAUSE_FOR_EACH_STREAM.saturating_mul(u32::try_from(self.0.len()).unwrap_or(u32::MAX)).min(PAUSE_MAX)
    }
}

impl RemoteCluster {
    /// `None` if the source refuses, or does not answer soon.
    pub(crate) async fn survey(self: &Arc<Self>, stream: &str) -> Option<Arc<Survey>> {
        let (caller, answer) = oneshot::channel();
        {
            let mut next = self.next_survey.lock();
            // The question outlasts its callers, so that a silent server is noticed, and the next one is asked.
            if next.callers.is_empty() {
                tokio::spawn(Arc::clone(self).run_survey());
            }
            next.streams.insert(stream.to_owned());
            next.callers.push(caller);
        }
        timeout(SURVEY_TIMEOUT, answer).await.ok()?.ok()
    }

    async fn run_survey(self: Arc<Self>) {
        sleep(GATHERING_TIME).await;
        let NextSurvey { streams, callers } = std::mem::take(&mut *self.next_survey.lock());
        let patterns = streams.into_iter().collect();
        let request = DescribeSourceRequest { patterns, with_ends: true, ..DescribeSourceRequest::default() };
        let Ok(found) = self.describe(request).await else { return };

        let survey = Arc::new(Survey(found.streams.into_iter().map(|it| (it.name.clone(), it)).collect()));
        for caller in callers {
            let _ = caller.send(Arc::clone(&survey));
        }
    }
}
