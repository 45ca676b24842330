//! The calls that set and fetch cursors.

use liftbridge_auth::Limit;
use liftbridge_listener::deadline;
use liftbridge_proto::api;
use liftbridge_types::group_of_cursor;
use tonic::Status;

use super::admission::{Call, admit, timeout_of_call};
use super::serve::connection_id;
use super::{ApiService, convert, status};

impl ApiService {
    pub(super) async fn on_set_cursor(
        &self,
        Call { caller, request }: Call<api::SetCursorRequest>,
    ) -> Result<api::SetCursorResponse, Status> {
        // A consumer that is over its quota must still store its group's position.
        if group_of_cursor(&request.get_ref().cursor_id).is_none() {
            let timeout = timeout_of_call(deadline(request.metadata())?);
            caller.wait_for_turn(Limit::Requests, 1, Some(timeout)).await.map_err(status::refused)?;
        }
        let connection_id = connection_id(&request);
        let set = convert::set_cursor(request.into_inner(), connection_id).map_err(|error| status::invalid(&error))?;
        let outcome = caller.set_cursor(&self.broker, set).await.map_err(status::refused)?;
        outcome.map_err(|error| status::cursor(&error))?;
        Ok(api::SetCursorResponse {})
    }

    pub(super) async fn on_fetch_cursor(
        &self,
        Call { caller, request }: Call<api::FetchCursorRequest>,
    ) -> Result<api::FetchCursorResponse, Status> {
        let connection_id = connection_id(&request);
        let fetch =
            convert::fetch_cursor(request.into_inner(), connection_id).map_err(|error| status::invalid(&error))?;
        let fetch = admit(&caller, fetch)?;
        let found = self.broker.cursors().fetch_cursor(fetch).await.map_err(|error| status::cursor(&error))?;
        Ok(convert::found_cursor(found))
    }
}
