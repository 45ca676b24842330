//! The members of Liftbridge's own groups: which of them are alive, and how much memory they take.

mod liveness;
mod memberships;
mod requests;

pub use liveness::{Liveness, Silent};
pub use memberships::{MEMBERS, Memberships};
pub use requests::{
    FetchAssignments, FetchAssignmentsError, GroupAssignment, GroupDescription, GroupReader, JoinGroup, LeaveGroup,
    ReportCoordinator, UnreadPartitions,
};
