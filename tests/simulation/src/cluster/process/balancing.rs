//! An operator's requests about moves. The rules judge their effect on the metadata, so the answers are only logged.

use liftbridge_broker::{Balancing, CancelMoves, MoveReplicas, ReplicaChange, SetBalancing};

use super::Client;

impl Client {
    pub(in crate::cluster) async fn move_replicas(self, change: ReplicaChange) {
        let answer = self.broker.admin().move_replicas(self.admit(MoveReplicas { change, is_dry_run: false })).await;
        tracing::info!(?answer, "the operator has asked for moves");
    }

    pub(in crate::cluster) async fn cancel_moves(self, request: CancelMoves) {
        let answer = self.broker.admin().cancel_moves(self.admit(request)).await;
        tracing::info!(?answer, "the operator has asked to cancel moves");
    }

    pub(in crate::cluster) async fn set_balancing(self, wanted: Balancing) {
        let request = SetBalancing {
            is_on: Some(wanted.is_on),
            bytes_per_second: Some(wanted.bytes_per_second.map_or(0, u64::from)),
            moves_per_server: Some(wanted.moves_per_server.get()),
        };
        let answer = self.broker.admin().set_balancing(self.admit(request)).await;
        tracing::info!(?answer, "the operator has asked for other settings of balancing");
    }
}
