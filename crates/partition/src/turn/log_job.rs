//! What the log workers run: the turns of partitions, and the commit of the journal. File workers and housekeepers
//! run such jobs too.

use std::any::Any;

use crate::turn::event::Event;
use crate::turn::workers::Job;
use crate::write::Buffers;

pub(crate) trait LogJob: Job<Scratch = Scratch> + Any {}

impl<J: Job<Scratch = Scratch>> LogJob for J {}

/// The buffers that a worker lends to the partition whose turn it is.
#[derive(Debug, Default)]
pub(crate) struct Scratch {
    pub(super) events: Vec<Event>,
    pub(super) buffers: Buffers,
}
