//! The calls that set and fetch cursors.

use liftbridge_proto::api;
use tonic::Status;

use super::admission::{Call, admit};
use super::serve::connection_id;
use super::{ApiService, convert, status};

impl ApiService {
    pub(super) async fn on_set_cursor(
        &self,
        Call { caller, request }: Call<api::SetCursorRequest>,
    ) -> Result<api::SetCursorResponse, Status> {
        let connection_id = connection_id(&request);
        let set = convert::set_cursor(request.into_inner(), connection_id).map_err(|error| status::invalid(&error))?;
        let set = admit(&caller, set)?;
        self.broker.cursors().set_cursor(set).await.map_err(|error| status::cursor(&error))?;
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
