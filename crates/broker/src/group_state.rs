//! What this server knows of the members of Liftbridge's groups: whom it hears as their coordinator, and who reads its
//! partitions.

mod member_sessions;
mod readers;

pub(crate) use member_sessions::MemberSessions;
pub(crate) use readers::lost;
pub(crate) use readers::{GroupReaders, ReaderPermit};
