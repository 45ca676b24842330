//! The calls of consumer groups: join, leave, fetch assignments, and report a coordinator.

use liftbridge_proto::api;
use tonic::Status;

use super::admission::{Call, admit};
use super::{ApiService, convert, status};

impl ApiService {
    pub(super) async fn on_join_consumer_group(
        &self,
        Call { caller, request }: Call<api::JoinConsumerGroupRequest>,
    ) -> Result<api::JoinConsumerGroupResponse, Status> {
        let join = convert::join_group(request.into_inner()).map_err(|error| status::invalid(&error))?;
        let join = admit(&caller, join)?;
        let joined = self.broker.groups().join_group(join).await.map_err(|error| status::join_group(&error))?;
        Ok(convert::joined_group(joined, self.broker.groups().group_timeouts()))
    }

    pub(super) async fn on_leave_consumer_group(
        &self,
        Call { caller, request }: Call<api::LeaveConsumerGroupRequest>,
    ) -> Result<api::LeaveConsumerGroupResponse, Status> {
        let leave = convert::leave_group(&request.into_inner()).map_err(|error| status::invalid(&error))?;
        let leave = admit(&caller, leave)?;
        self.broker.groups().leave_group(leave).await.map_err(|error| status::leave_group(&error))?;
        Ok(api::LeaveConsumerGroupResponse {})
    }

    pub(super) async fn on_fetch_consumer_group_assignments(
        &self,
        Call { caller, request }: Call<api::FetchConsumerGroupAssignmentsRequest>,
    ) -> Result<api::FetchConsumerGroupAssignmentsResponse, Status> {
        let fetch = convert::fetch_assignments(&request.into_inner()).map_err(|error| status::invalid(&error))?;
        let fetch = admit(&caller, fetch)?;
        let assigned = self.broker.groups().fetch_assignments(fetch).await;
        assigned.map(convert::group_assignment).map_err(|error| status::of(&error))
    }

    pub(super) async fn on_report_consumer_group_coordinator(
        &self,
        Call { caller, request }: Call<api::ReportConsumerGroupCoordinatorRequest>,
    ) -> Result<api::ReportConsumerGroupCoordinatorResponse, Status> {
        let report = convert::report_coordinator(&request.into_inner()).map_err(|error| status::invalid(&error))?;
        let report = admit(&caller, report)?;
        self.broker.groups().report_coordinator(report).await.map_err(|error| status::report_coordinator(&error))?;
        Ok(api::ReportConsumerGroupCoordinatorResponse {})
    }
}
