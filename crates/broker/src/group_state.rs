//! What this server knows of the members of Liftbridge's groups: whom it hears as their coordinator, and who reads its
//! partitions.

mod coordinator;
mod readers;

pub(crate) use coordinator::Coordinator;
pub(crate) use readers::lost;
pub(crate) use readers::{GroupReaders, ReaderPlace};
