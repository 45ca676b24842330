//! The calls of `liftbridge.v1.Operations` that name positions in a stream.

use std::time::SystemTime;

use liftbridge_auth::Action;
use liftbridge_broker::{GroupName, PartitionLag, PartitionMove, SeekGroup, SeekMode, TrimStream};
use liftbridge_gate::{Need, SeekRefusal};
use liftbridge_proto::v1;
use liftbridge_types::{LogPosition, Offset, PartitionId};
use tonic::Status;

use super::admission::{Call, ask};
use super::{ApiService, status};

/// No position has a longer text.
const POSITION_BYTES_MAX: usize = 200;

impl ApiService {
    pub(super) async fn on_seek_group(&self, call: Call<v1::SeekGroupRequest>) -> Result<v1::PartitionMoves, Status> {
        let Call { caller, request } = call;
        let v1::SeekGroupRequest { group, kafka, streams, partition, to, dry_run } = request.into_inner();
        caller.confirm(&Need::on(Action::DescribeConsumerGroups, &group)).map_err(status::refused)?;
        self.broker.admin().check_leaders_report_ends().map_err(|error| status::of(&error))?;
        let request = SeekGroup {
            group: GroupName { id: group, is_kafka: kafka },
            streams: streams.into_iter().collect(),
            partition,
            to: parse_position(&to)?,
            mode: if dry_run { SeekMode::DryRun } else { SeekMode::Apply },
        };
        match caller.seek_group(&self.broker, &request).await {
            Ok(moves) => Ok(wire_moves(moves)),
            Err(SeekRefusal::Gate(refusal)) => Err(status::refused(refusal)),
            Err(SeekRefusal::Seek(error)) => Err(status::of(&error)),
        }
    }

    pub(super) async fn on_measure_lag(
        &self,
        call: Call<v1::MeasureLagRequest>,
    ) -> Result<v1::MeasureLagResponse, Status> {
        let Call { caller, request } = call;
        let v1::MeasureLagRequest { stream, positions } = request.into_inner();
        let question = ask(&caller, Need::on(Action::ExplainPartition, &stream))?;
        let admin = self.broker.admin();
        admin.check_leaders_report_ends().map_err(|error| status::of(&error))?;
        let position_in = |partition: PartitionId| positions.get(&partition.get()).copied().map(Offset::new);
        let lags = admin.lags_at(&question, &stream, &position_in).await.map_err(|error| status::of(&error))?;
        let wire = |lag: PartitionLag| v1::PartitionLag {
            partition: lag.partition.get(),
            end: lag.end.get(),
            messages: lag.messages,
        };
        Ok(v1::MeasureLagResponse { lags: lags.into_iter().map(wire).collect() })
    }

    pub(super) async fn on_trim_stream(&self, call: Call<v1::TrimStreamRequest>) -> Result<v1::PartitionMoves, Status> {
        let Call { caller, request } = call;
        let v1::TrimStreamRequest { stream, partition, before } = request.into_inner();
        let trim = TrimStream { name: stream, partition, before: parse_position(&before)? };
        let trimmed = caller.change(trim, |it| self.broker.admin().trim_stream(it)).await.map_err(status::refused)?;
        trimmed.map(wire_moves).map_err(|error| status::of(&error))
    }
}

pub(super) fn parse_position(text: &str) -> Result<LogPosition, Status> {
    if text.len() > POSITION_BYTES_MAX {
        return Err(status::invalid(&format!("a position has at most {POSITION_BYTES_MAX} bytes")));
    }
    let written = LogPosition::parse(text, SystemTime::now().into()).map_err(|error| status::invalid(&error))?;
    Ok(written.position)
}

fn wire_moves(moves: Vec<PartitionMove>) -> v1::PartitionMoves {
    let wire = |planned: PartitionMove| v1::PartitionMove {
        stream: planned.stream.to_string(),
        partition: planned.partition.get(),
        from: planned.from.map(Offset::get),
        to: planned.to.get(),
        skipped: planned.skipped,
        repeated: planned.repeated,
    };
    v1::PartitionMoves { moves: moves.into_iter().map(wire).collect() }
}
