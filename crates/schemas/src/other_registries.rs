//! Tells the schema ids that the registry of another cluster has given. Here they would name other schemas.

use liftbridge_types::{ORIGIN_HEADER, Origin, SchemaName, SchemaSettings, Timestamp};

use crate::framing::Part;

/// Marks a dead letter, a retry, a stray or the loser of a conflict whose original has the ids of another registry.
pub const OTHER_REGISTRY_HEADER: &str = "Liftbridge-Other-Registry";

/// The messages of one stream that a link has copied from a cluster with a registry of its own.
#[derive(Clone, Debug, Default)]
pub struct OtherRegistries(Vec<String>);

impl OtherRegistries {
    /// For a stream with these settings.
    pub fn of_stream(settings: &SchemaSettings) -> Self {
        Self(settings.other_registries.clone())
    }

    /// For messages that all have ids of another registry.
    pub fn of_all_messages() -> Self {
        Self(vec![SchemaSettings::WHOLE_MIRROR.to_owned()])
    }

    /// Checks that a key or a value may be read with this cluster's registry. Its message was stored at `time`, and
    /// `header` finds the headers of that message.
    ///
    /// # Errors
    /// When it has an id of another registry. A guid means the same schema everywhere.
    pub fn check<'a>(
        &self,
        part: Part<'_>,
        time: Timestamp,
        header: impl Fn(&str) -> Option<&'a [u8]>,
    ) -> Result<(), String> {
        let link = header(ORIGIN_HEADER).and_then(Origin::parse).map(|origin| origin.link);
        let covers = |listed: &String| match listed.strip_prefix(SchemaSettings::STORED_BEFORE) {
            Some(end) => end.parse().is_ok_and(|end| time < Timestamp::from_nanos(end)),
            None => listed == SchemaSettings::WHOLE_MIRROR || Some(listed.as_str()) == link,
        };
        let remedy = if header(OTHER_REGISTRY_HEADER).is_some() {
            "decode the raw value yourself"
        } else if self.0.iter().any(covers) {
            "mirror that cluster's `__schemas` while the stream is copied, or see the option `--same-schema-ids`"
        } else {
            return Ok(());
        };
        match part.framed(None).map(|framed| framed.name) {
            Some(SchemaName::Id(id @ 1..)) => Err(format!(
                "the schema id {id} belongs to the registry of the cluster that the message was copied from: {remedy}"
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITH_ID: &[u8] = &[0, 0, 0, 0, 7, 2];

    /// The message was stored at the time 100.
    fn is_refused(listed: &str, bytes: &[u8], headers: &[(&str, &'static str)]) -> bool {
        let header = |wanted: &str| headers.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value.as_bytes());
        let others = OtherRegistries(listed.split_whitespace().map(str::to_owned).collect());
        others.check(Part { bytes, header: None }, Timestamp::from_nanos(100), header).is_err()
    }

    #[test]
    fn only_the_messages_that_are_listed_or_marked_are_refused() {
        assert!(is_refused("us", WITH_ID, &[(ORIGIN_HEADER, "us/0/1/2")]));
        assert!(!is_refused("us", WITH_ID, &[(ORIGIN_HEADER, "eu/0/1/2")]));
        assert!(!is_refused("us", WITH_ID, &[]));
        assert!(is_refused("*", WITH_ID, &[]));
        assert!(is_refused("<101", WITH_ID, &[]));
        assert!(!is_refused("<100", WITH_ID, &[]));
        assert!(is_refused("", WITH_ID, &[(OTHER_REGISTRY_HEADER, "true")]));
    }

    #[test]
    fn a_value_without_an_id_is_not_refused() {
        assert!(!is_refused("*", b"{}", &[]));
        assert!(!is_refused("*", &7_i64.to_be_bytes(), &[]));
    }
}
