//! The configurations of the streams that calls have used. Parsing one would take longer than getting a key.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use liftbridge_broker::AgreedStream;
use liftbridge_types::StreamId;
use parking_lot::Mutex;

use crate::protocol::stream_config::StreamConfig;

#[derive(Debug, Default)]
pub(crate) struct StreamConfigs(Mutex<HashMap<StreamId, Parsed>>);

#[derive(Debug)]
struct Parsed {
    /// Each change of a stream in the metadata gives it another address.
    of: Weak<AgreedStream>,
    config: Arc<StreamConfig>,
}

impl StreamConfigs {
    /// `None` if the stream has none that this release can read.
    pub(crate) fn of(&self, stream: &Arc<AgreedStream>) -> Option<Arc<StreamConfig>> {
        if let Some(parsed) = self.0.lock().get(&stream.id).filter(|it| it.of.as_ptr() == Arc::as_ptr(stream)) {
            return Some(Arc::clone(&parsed.config));
        }
        let mut config = StreamConfig::stored_in(&stream.overrides)?;
        // A restore or a link may have given it another name, and an operator other replicas.
        config.name = stream.name.as_str().to_owned();
        config.num_replicas = stream.replica_count.into();
        let config = Arc::new(config);
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(|_, parsed| parsed.of.strong_count() > 0);
        }
        all.insert(stream.id, Parsed { of: Arc::downgrade(stream), config: Arc::clone(&config) });
        Some(config)
    }
}
