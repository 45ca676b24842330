//! The calls that create, delete and pause streams, and make them read-only.

use liftbridge_broker::{DeleteStream, PauseStream, SetStreamReadonly};
use liftbridge_proto::api;
use tonic::Status;

use super::admission::Call;
use super::{ApiService, convert, status};

impl ApiService {
    pub(super) async fn on_create_stream(
        &self,
        Call { caller, request }: Call<api::CreateStreamRequest>,
    ) -> Result<api::CreateStreamResponse, Status> {
        let create = convert::create_stream(request.into_inner()).map_err(|error| status::invalid(&error))?;
        let changed =
            caller.change(create, |it| self.broker.streams().create_stream(it)).await.map_err(status::refused)?;
        changed.map_err(|error| status::create_stream(&error))?;
        Ok(api::CreateStreamResponse {})
    }

    pub(super) async fn on_delete_stream(
        &self,
        Call { caller, request }: Call<api::DeleteStreamRequest>,
    ) -> Result<api::DeleteStreamResponse, Status> {
        let delete = DeleteStream { name: request.into_inner().name };
        let changed =
            caller.change(delete, |it| self.broker.streams().delete_stream(it)).await.map_err(status::refused)?;
        changed.map_err(|error| status::delete_stream(&error))?;
        Ok(api::DeleteStreamResponse {})
    }

    pub(super) async fn on_pause_stream(
        &self,
        Call { caller, request }: Call<api::PauseStreamRequest>,
    ) -> Result<api::PauseStreamResponse, Status> {
        let wire = request.into_inner();
        let pause = PauseStream { name: wire.name, partitions: wire.partitions, resume_all: wire.resume_all };
        let changed =
            caller.change(pause, |it| self.broker.streams().pause_stream(it)).await.map_err(status::refused)?;
        changed.map_err(|error| status::pause_stream(&error))?;
        Ok(api::PauseStreamResponse {})
    }

    pub(super) async fn on_set_stream_readonly(
        &self,
        Call { caller, request }: Call<api::SetStreamReadonlyRequest>,
    ) -> Result<api::SetStreamReadonlyResponse, Status> {
        let wire = request.into_inner();
        let set = SetStreamReadonly { name: wire.name, partitions: wire.partitions, readonly: wire.readonly };
        let changed =
            caller.change(set, |it| self.broker.streams().set_stream_readonly(it)).await.map_err(status::refused)?;
        changed.map_err(|error| status::set_stream_readonly(&error))?;
        Ok(api::SetStreamReadonlyResponse {})
    }
}
