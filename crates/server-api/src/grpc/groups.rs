//! The calls of consumer groups: join, leave, fetch assignments, and report a coordinator.

use liftbridge_proto::api;
use tonic::{Request, Status};

use super::{ApiService, convert, status};
use crate::gate::identity_of;

impl ApiService {
    pub(super) async fn on_join_consumer_group(
        &self,
        request: Request<api::JoinConsumerGroupRequest>,
    ) -> Result<api::JoinConsumerGroupResponse, Status> {
        let identity = identity_of(&request);
        let join = convert::join_group(request.into_inner()).map_err(|error| status::invalid(&error))?;
        let join = self.gate.admit(&identity, join).map_err(|denied| status::denied(&denied))?;
        let joined = self.broker.groups().join_group(join).await.map_err(|error| status::join_group(&error))?;
        Ok(convert::joined_group(joined, self.broker.groups().group_timeouts()))
    }

    pub(super) async fn on_leave_consumer_group(
        &self,
        request: Request<api::LeaveConsumerGroupRequest>,
    ) -> Result<api::LeaveConsumerGroupResponse, Status> {
        let identity = identity_of(&request);
        let leave = convert::leave_group(&request.into_inner()).map_err(|error| status::invalid(&error))?;
        let leave = self.gate.admit(&identity, leave).map_err(|denied| status::denied(&denied))?;
        self.broker.groups().leave_group(leave).await.map_err(|error| status::leave_group(&error))?;
        Ok(api::LeaveConsumerGroupResponse {})
    }

    pub(super) async fn on_fetch_consumer_group_assignments(
        &self,
        request: Request<api::FetchConsumerGroupAssignmentsRequest>,
    ) -> Result<api::FetchConsumerGroupAssignmentsResponse, Status> {
        let identity = identity_of(&request);
        let fetch = convert::fetch_assignments(&request.into_inner()).map_err(|error| status::invalid(&error))?;
        let fetch = self.gate.admit(&identity, fetch).map_err(|denied| status::denied(&denied))?;
        let assigned = self.broker.groups().fetch_assignments(fetch).await;
        assigned.map(convert::group_assignment).map_err(|error| status::fetch_assignments(&error))
    }

    pub(super) async fn on_report_consumer_group_coordinator(
        &self,
        request: Request<api::ReportConsumerGroupCoordinatorRequest>,
    ) -> Result<api::ReportConsumerGroupCoordinatorResponse, Status> {
        let identity = identity_of(&request);
        let report = convert::report_coordinator(&request.into_inner()).map_err(|error| status::invalid(&error))?;
        let report = self.gate.admit(&identity, report).map_err(|denied| status::denied(&denied))?;
        self.broker.groups().report_coordinator(report).await.map_err(|error| status::report_coordinator(&error))?;
        Ok(api::ReportConsumerGroupCoordinatorResponse {})
    }
}
