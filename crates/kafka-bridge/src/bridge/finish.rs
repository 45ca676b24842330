//! The end of a move. A mirror that takes producers takes no more copies, so nothing may be left in its source.

use std::collections::BTreeMap;

use super::Topic;
use crate::checkpoint::Checkpoint;
use crate::copying::{Log, Route, Shared};
use crate::topics;
use crate::trouble::Trouble;

/// Hands all topics over to their producers, or none if the source of one has got more records.
pub(super) async fn finish(shared: &Shared, all: &BTreeMap<String, Topic>) -> Result<(), Trouble> {
    for (name, topic) in all {
        if let Some(left) = shared.persist(|| left_behind(shared, name, |it| topic.reached(it)), || None).await? {
            return Err(Trouble::lasting(format!(
                "{left}, so the copy is not finished: stop the producers of the source, and run --finish again"
            )));
        }
    }
    for topic in all.values() {
        let route = &topic.route;
        if !route.is_mirror && !route.was_finished {
            shared.persist(|| release_configs(shared, route), || None).await?;
        }
        let mirror_end = |partition| topic.reached(partition).filter(|_| route.is_mirror);
        shared.persist(|| route.lease.end(&shared.target, mirror_end), || None).await?;
        if route.is_mirror {
            shared.persist(|| topics::end_mirror(&shared.target, &route.target), || None).await?;
        }
    }
    Ok(())
}

/// Fails if the source has records that a mirror lacks which an earlier run has finished.
pub(super) async fn check_finished(
    shared: &Shared,
    name: &str,
    copy: &str,
    checkpoints: &[(i32, Checkpoint)],
) -> Result<(), Trouble> {
    let mut ends = BTreeMap::new();
    for (partition, checkpoint) in checkpoints {
        let end = match &checkpoint.run {
            Some(whole) => whole.source.end,
            // An earlier release did not note the end. The copy certainly lacks what lies behind its present one.
            None => Log::find(&shared.target, copy, *partition).await?.end().await?,
        };
        ends.insert(*partition, end);
    }
    left_behind(shared, name, |partition| ends.get(&partition).copied()).await?.map_or(Ok(()), |left| {
        Err(Trouble::lasting(format!(
            "{left}, and `{copy}` is no mirror any more: stop the producers of the source, and copy the topic again \
             with another --prefix"
        )))
    })
}

/// Names the first partition of the source that has records from its offset in `reached` on.
async fn left_behind(
    shared: &Shared,
    name: &str,
    reached: impl Fn(i32) -> Option<i64>,
) -> Result<Option<String>, Trouble> {
    for partition in shared.source.topic(name).await?.partitions.iter().map(|it| it.partition_index) {
        let log = Log::find(&shared.source, name, partition).await?;
        if let Some(offset) = log.first_record_from(reached(partition).unwrap_or(0)).await? {
            return Ok(Some(format!(
                "{name}/{partition}: the source has records from the offset {offset} on that the copy lacks"
            )));
        }
    }
    Ok(None)
}

/// Gives a copy the configs that would have changed or refused the copied records. A topic with other writers is not
/// the bridge's to change.
async fn release_configs(shared: &Shared, Route { source, target, .. }: &Route) -> Result<(), Trouble> {
    let of_source = topics::configs(&shared.source, source).await?;
    let held_back = topics::held_back(&of_source, &topics::configs(&shared.target, target).await?);
    if !shared.options.appends {
        if let Some(warning) = topics::follow_key_hash(&shared.target, target, &of_source).await? {
            shared.warn(warning);
        }
        return topics::follow_configs(&shared.target, target, &held_back).await;
    }
    for (name, value) in held_back {
        shared.warn(format!("`{source}` has `{name}={value}`, which --append does not copy: set it on `{target}`"));
    }
    Ok(())
}
