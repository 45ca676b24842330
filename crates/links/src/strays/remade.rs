//! Finds the streams whose strays the new source makes again by itself. Publishing those would repeat them.
//!
//! Other publishers may write to such a stream too, and the log does not tell them apart. So a pattern leaves the whole
//! stream to the operator.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_broker::{LinkError, Outputs, own_streams_of};

use crate::Links;
use crate::group_names::group_name;

impl Links {
    /// Their names, each with the reason. Only a job whose input is linked can run in the other cluster.
    pub(super) async fn remade_streams(&self) -> Result<BTreeMap<String, String>, LinkError> {
        let linked = BTreeSet::from_iter(self.linked_streams().iter().map(|stream| stream.name().to_owned()));
        let found = self.all_positions(&linked).await;
        if let Some(failure) = found.failure {
            return Err(LinkError::unavailable(format_args!(
                "nothing was published, because it is not known which streams have the results of jobs: {failure}. \
                 Try again, or name each stream exactly"
            )));
        }

        let mut remade = BTreeMap::new();
        for job in &found.groups {
            let outputs = match &job.outputs {
                Outputs::Streams(outputs) => outputs,
                Outputs::Any => &linked,
            };
            for output in outputs {
                remade.entry(output.clone()).or_insert_with(|| {
                    format!("the transactional job `{}` makes its results again from `{}`", group_name(job), job.stream)
                });
            }
        }

        // Links do not copy shared subscriptions, but their members in the other cluster may make the same letters.
        let queues = self.broker.queues().all();
        for queue in queues.iter().filter(|queue| queue.streams.keys().any(|input| linked.contains(input.as_str()))) {
            let reason = format!(
                "they are dead letters, reports or retries of the queue `{}`, which runs each job again unless it \
                 was copied as done",
                queue.name
            );
            remade.extend(own_streams_of(queue).into_iter().map(|target| (target, reason.clone())));
        }
        Ok(remade)
    }
}
