//! Cancels moves, limits them, and switches automatic balancing on and off.

use std::num::NonZero;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{BALANCING_LEVEL, Balancing, ClusterState, Command, MoveSelection};
use liftbridge_types::BrokerId;

use crate::admin::{DrainProgress, OperationError, ReplicaMove};
use crate::broker::AdminCalls;
use crate::errors::MoveReplicasError;

/// The highest limit for the moves of one server.
const MOVES_PER_SERVER_MAX: u32 = 1000;

/// The moves to cancel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CancelMoves {
    /// All of them.
    All,
    /// Those of one stream.
    OfStream {
        /// The stream's name.
        stream: String,
    },
    /// That of one partition.
    OfPartition {
        /// The stream's name.
        stream: String,
        /// The partition, as the API numbers it.
        partition: i32,
    },
}

/// Changes the settings of balancing. `None` leaves a setting as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SetBalancing {
    /// Whether the cluster plans moves without an operator.
    pub is_on: Option<bool>,
    /// The most that each server sends or receives for moves. 0 = no limit.
    pub bytes_per_second: Option<u64>,
    /// The most partitions that each server sends or receives at once.
    pub moves_per_server: Option<u32>,
}

/// The settings of balancing, and what it waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalancingStatus {
    /// The settings.
    pub settings: Balancing,
    /// Why automatic balancing holds back although it is on, or which replicas it leaves where they do not belong.
    pub waits_for: Option<String>,
    /// The drained servers that are about to give up their vote.
    pub drained_voters: Vec<BrokerId>,
}

impl AdminCalls<'_> {
    /// Ends moves, so that the old replicas stay. Returns them. A move that changes the number of replicas goes on.
    ///
    /// # Errors
    /// See [`MoveReplicasError`].
    #[boxed]
    pub async fn cancel_moves(self, request: Authorized<CancelMoves>) -> Result<Vec<ReplicaMove>, MoveReplicasError> {
        self.broker.check_level(BALANCING_LEVEL).map_err(MoveReplicasError::Level)?;
        let selection = match request.into_request() {
            CancelMoves::All => MoveSelection::All,
            CancelMoves::OfStream { stream } => {
                MoveSelection::OfStream(self.broker.agreed(&stream).ok_or(MoveReplicasError::NoStream { stream })?.id)
            }
            CancelMoves::OfPartition { stream, partition } => {
                let (name, _) = self.broker.agreed_partition(&stream, partition).ok_or(MoveReplicasError::NotFound)?;
                MoveSelection::OfPartition(name)
            }
        };
        let cancelled = Vec::from_iter(
            self.node
                .member
                .metadata
                .state()
                .moves()
                .iter()
                .filter(|one| selection.has(one))
                .map(ReplicaMove::without_size),
        );
        // This server may not know the newest moves yet, so the command is sent even if it sees none.
        self.broker.reach(Command::CancelMoves(selection)).await?;
        Ok(cancelled)
    }

    /// Changes the settings of balancing, and returns all of them.
    ///
    /// # Errors
    /// See [`OperationError`].
    #[boxed]
    pub async fn set_balancing(self, request: Authorized<SetBalancing>) -> Result<Balancing, OperationError> {
        let SetBalancing { is_on, bytes_per_second, moves_per_server } = request.into_request();
        if let Some(count) = moves_per_server.filter(|count| !(1..=MOVES_PER_SERVER_MAX).contains(count)) {
            return Err(OperationError::Invalid(format!(
                "a server can run 1 to {MOVES_PER_SERVER_MAX} moves at once, not {count}"
            )));
        }
        self.broker.check_level(BALANCING_LEVEL)?;
        let command = metadata::SetBalancing {
            is_on,
            bytes_per_second,
            moves_per_server: moves_per_server.and_then(NonZero::new),
        };
        let reached = self.broker.reach(Command::SetBalancing(command)).await;
        reached.map_err(|error| error.translate(OperationError::Metadata, |_| None))?;
        Ok(self.node.member.metadata.state().balancing())
    }

    /// The settings of balancing, and what it waits for, as this server sees it.
    pub fn balancing_status(self) -> BalancingStatus {
        let state = self.node.member.metadata.state();
        let settings = state.balancing();
        let hold = state.balancing_hold().map(|hold| hold.to_string());
        let delay = hold.or_else(|| self.node.balancing.healing.lock().waits_for()).filter(|_| settings.is_on);
        let waits_for = delay.or_else(|| self.replicas_left_behind(&state));
        let future_voters = state.future_voters(self.node.balancing.voters);
        let loses_vote = |id: &&BrokerId| {
            state.queues_moves() && !future_voters.contains(id) && state.brokers().get(id).is_some_and(|it| it.drained)
        };
        let voters = state.nodes().iter().filter(|(_, node)| node.voter).map(|(_, node)| &node.broker);
        BalancingStatus { settings, waits_for, drained_voters: voters.filter(loses_vote).cloned().collect() }
    }

    /// Names the first dead or drained server with replicas that no move takes away.
    fn replicas_left_behind(self, state: &ClusterState) -> Option<String> {
        let dead = self.node.balancing.healing.lock().dead();
        state.brokers().iter().filter(|(id, broker)| broker.drained || dead.contains(*id)).find_map(|(id, broker)| {
            let count = NonZero::new(DrainProgress::of(state, id).staying_count)?;
            let condition = if broker.drained { "drained" } else { "dead" };
            let advice = match state.balancing().is_on {
                true => "if this lasts, they have no other copy, or you must add a server or disk space".to_owned(),
                false => format!("run `cluster drain {id}`"),
            };
            Some(format!("the {condition} server `{id}` keeps {count} of its replicas: {advice}"))
        })
    }
}
