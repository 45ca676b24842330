//! Which names a pattern takes, and how links keep from making copies of copies without end.
//!
//! A stream that a link creates remembers its *lineage*: the stream from which it was made, and the lineage of that
//! one. Only a new name makes a new stream, so a loop ends if no stream returns to a cluster under another name.

use liftbridge_proto::v1::{ClusterStream, LinkPattern, SourceStream};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::matches_name;

/// The ends of the names of side streams. Each cluster writes its own, so only an exact name takes one.
pub(crate) const SIDE_SUFFIXES: [&str; 2] = [".conflicts", ".strays"];
/// The ends of the names of a queue's streams for retries and for reports.
const REPORT_SUFFIXES: [&str; 2] = [".retry", ".failed"];
/// The most streams of a lineage, and so the longest ring of clusters in which a loop is found.
const LINEAGE_MAX: usize = 32;

pub(crate) fn is_excluded(options: &LinkPattern, name: &str) -> bool {
    options.excluded.iter().any(|pattern| matches_name(pattern, name))
}

fn is_side_stream(name: &str) -> bool {
    SIDE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Whether a pattern takes the stream with this name in the source.
pub(crate) fn takes(options: &LinkPattern, name: &str) -> bool {
    let needs_exact_name = is_side_stream(name) || name == SCHEMAS.name;
    let fits = if needs_exact_name { options.pattern == name } else { matches_name(&options.pattern, name) };
    fits && !is_excluded(options, name)
}

/// The options for the mirror of a dead letter or retry stream that comes along with other streams.
pub(crate) fn options_for_queue_target(options: &LinkPattern, target: &str) -> LinkPattern {
    // Old letters still wait for an operator.
    let mut options = LinkPattern { start_time: None, ..options.clone() };
    // A queue finds these streams by its own name, and a name without `%` is meant for one other stream.
    if REPORT_SUFFIXES.iter().any(|suffix| target.ends_with(suffix)) || !options.rename.contains('%') {
        options.rename.clear();
    }
    options
}

/// The lineage of a new copy of `source`, which is in that cluster.
pub(crate) fn lineage_of_copy(cluster_id: &str, source: &SourceStream) -> Vec<ClusterStream> {
    let parent = ClusterStream { cluster_id: cluster_id.to_owned(), stream: source.name.clone() };
    std::iter::once(parent).chain(source.lineage.iter().cloned()).take(LINEAGE_MAX).collect()
}

/// The stream of that cluster from which `source` was made, if the name has changed on the way.
pub(crate) fn earlier_name<'a>(source: &'a SourceStream, cluster_id: &str) -> Option<&'a str> {
    let earlier = source.lineage.iter().find(|it| it.cluster_id == cluster_id && it.stream != source.name)?;
    Some(&earlier.stream)
}

/// For a source that tells no lineage: whether a name there contains one that this `--as` has given to a stream here.
pub(crate) fn was_renamed_by<'a>(options: &LinkPattern, name: &str, mut copies: impl Iterator<Item = &'a str>) -> bool {
    let given = options.rename.replace('%', "*");
    let adds_text = given.contains('*') && given != "*";
    adds_text
        && matches_name(&format!("*{given}*"), name)
        && copies.any(|copy| matches_name(&given, copy) && name.contains(copy))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str, rename: &str) -> LinkPattern {
        LinkPattern { pattern: text.to_owned(), rename: rename.to_owned(), ..LinkPattern::default() }
    }

    fn merged_from(cluster_id: &str, source: &SourceStream, name: &str) -> SourceStream {
        let lineage = lineage_of_copy(cluster_id, source);
        SourceStream { name: name.to_owned(), conflicts: "all".to_owned(), lineage, ..SourceStream::default() }
    }

    #[test]
    fn side_streams_and_the_registry_need_their_exact_names() {
        for name in ["orders.strays", "orders.conflicts", "__schemas"] {
            assert!(!takes(&pattern("*", ""), name), "{name}");
            assert!(takes(&pattern(name, ""), name), "{name}");
        }
    }

    #[test]
    fn a_stream_is_known_again_in_each_cluster_in_which_it_had_another_name() {
        let in_eu = SourceStream { name: "orders".to_owned(), ..SourceStream::default() };
        let in_us = merged_from("eu", &in_eu, "eu.orders");
        let in_asia = merged_from("us", &in_us, "eu.orders");
        assert_eq!(earlier_name(&in_asia, "eu"), Some("orders"));
        assert_eq!(earlier_name(&in_asia, "us"), None);
    }

    #[test]
    fn without_lineage_a_copy_is_not_renamed_twice_in_the_same_way() {
        let options = pattern("*", "eu.%");
        let was_renamed = |name| was_renamed_by(&options, name, ["orders", "eu.orders"].into_iter());
        assert!(was_renamed("us.eu.orders"));
        assert!(!was_renamed("us.orders"));
        assert!(!was_renamed("eu.old-orders"));
    }
}
