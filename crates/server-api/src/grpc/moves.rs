//! The calls that start, list, limit and cancel moves of replicas.

use std::num::NonZero;

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{Balancing, CancelMoves, DrainProgress, MoveProgress, MoveStage, ReplicaMove, SetBalancing};
use liftbridge_gate::{Caller, Need};
use liftbridge_proto::v1;
use tonic::Status;

use super::admission::{Call, ask};
use super::{ApiService, convert, status};

/// The most moves that the answer to a change names. It counts the others.
const LISTED_MOVES_MAX: usize = 10_000;

impl ApiService {
    pub(super) async fn on_move_replicas(
        &self,
        Call { caller, request }: Call<v1::MoveReplicasRequest>,
    ) -> Result<v1::MoveReplicasResponse, Status> {
        let wanted = convert::move_replicas(request.into_inner()).map_err(|error| status::invalid(&error))?;
        let changed =
            caller.change(wanted, |it| self.broker.admin().move_replicas(it)).await.map_err(status::refused)?;
        let moves = changed.map_err(|error| status::move_replicas(&error))?;
        Ok(visible_moves(&caller, &moves))
    }

    pub(super) async fn on_cancel_moves(
        &self,
        Call { caller, request }: Call<v1::CancelMovesRequest>,
    ) -> Result<v1::MoveReplicasResponse, Status> {
        let v1::CancelMovesRequest { stream, partition } = request.into_inner();
        let cancel = match (stream, partition) {
            (None, None) => CancelMoves::All,
            (None, Some(_)) => return Err(status::invalid(&"a partition needs a stream")),
            (Some(stream), None) => CancelMoves::OfStream { stream },
            (Some(stream), Some(partition)) => CancelMoves::OfPartition { stream, partition },
        };
        let changed =
            caller.change(cancel, |it| self.broker.admin().cancel_moves(it)).await.map_err(status::refused)?;
        Ok(visible_moves(&caller, &changed.map_err(|error| status::of(&error))?))
    }

    pub(super) async fn on_list_moves(
        &self,
        call: Call<v1::ListMovesRequest>,
    ) -> Result<v1::ListMovesResponse, Status> {
        let admitted = ask(&call.caller, Need::on_cluster(Action::ClusterStatus))?;
        let admin = self.broker.admin();
        let report = admin.list_moves(&admitted).await;
        let balancing = admin.balancing_status();
        let drain = |drain: DrainProgress| v1::DrainProgress {
            server: drain.server.as_str().to_owned(),
            partitions_kept: drain.kept_count,
            partitions_staying: drain.staying_count,
            gives_up_vote: balancing.drained_voters.contains(&drain.server),
        };
        Ok(v1::ListMovesResponse {
            moves: report.moves.into_iter().filter_map(|it| visible_progress(&call.caller, it)).collect(),
            running: report.running_count,
            queued: report.queued_count,
            bytes_left: report.bytes_left,
            bytes_per_second: report.bytes_per_second,
            time_left_ms: report.time_left.map(convert::milliseconds),
            settings: Some(settings(balancing.settings)),
            drains: admin.drains(&admitted).into_iter().map(drain).collect(),
            leaderships_to_move: admin.leaderships_to_move_count(&admitted),
        })
    }

    pub(super) async fn on_describe_balancing(
        &self,
        call: Call<v1::DescribeBalancingRequest>,
    ) -> Result<v1::DescribeBalancingResponse, Status> {
        ask(&call.caller, Need::on_cluster(Action::ClusterStatus))?;
        let balancing = self.broker.admin().balancing_status();
        let troubles = self.broker.admin().placement_troubles().into_iter();
        Ok(v1::DescribeBalancingResponse {
            settings: Some(settings(balancing.settings)),
            waits_for: balancing.waits_for,
            troubles: troubles
                .map(|it| v1::PlacementTrouble { kind: it.kind.name().to_owned(), count: it.count, text: it.text })
                .collect(),
        })
    }

    pub(super) async fn on_set_balancing(
        &self,
        Call { caller, request }: Call<v1::SetBalancingRequest>,
    ) -> Result<v1::BalancingSettings, Status> {
        let v1::SetBalancingRequest { on, bytes_per_second, moves_per_server } = request.into_inner();
        let set = SetBalancing { is_on: on, bytes_per_second, moves_per_server };
        let changed = caller.change(set, |it| self.broker.admin().set_balancing(it)).await.map_err(status::refused)?;
        changed.map(settings).map_err(|error| status::of(&error))
    }
}

fn settings(balancing: Balancing) -> v1::BalancingSettings {
    v1::BalancingSettings {
        on: balancing.is_on,
        bytes_per_second: balancing.bytes_per_second.map(NonZero::get),
        moves_per_server: balancing.moves_per_server.get(),
    }
}

fn visible_moves(caller: &Caller, all: &[ReplicaMove]) -> v1::MoveReplicasResponse {
    let moves: Vec<_> = all.iter().filter_map(|moved| visible_move(caller, moved)).take(LISTED_MOVES_MAX).collect();
    v1::MoveReplicasResponse { unlisted: (all.len() - moves.len()) as u64, moves }
}

/// A right on the cluster reveals neither the name nor the size of a stream.
fn visible_move(caller: &Caller, moved: &ReplicaMove) -> Option<v1::ReplicaMove> {
    let stream = Resource::stream(moved.stream.as_str());
    let bytes = moved.bytes.filter(|_| caller.sees_figures(stream));
    caller.sees(stream).then(|| v1::ReplicaMove { bytes, ..convert::replica_move(moved) })
}

fn visible_progress(caller: &Caller, progress: MoveProgress) -> Option<v1::ListedMove> {
    let MoveProgress { stream, partition, from, to, reason, bytes_total, .. } = progress;
    let sees_figures = caller.sees_figures(Resource::stream(stream.as_str()));
    Some(v1::ListedMove {
        plan: Some(visible_move(caller, &ReplicaMove { stream, partition, from, to, reason, bytes: bytes_total })?),
        queued: progress.stage == MoveStage::Queued,
        bytes_copied: progress.bytes_copied.filter(|_| sees_figures),
        time_left_ms: progress.time_left.filter(|_| sees_figures).map(convert::milliseconds),
        waits_for: progress.waits_for,
    })
}
