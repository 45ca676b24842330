//! The calls that set and fetch cursors.

use liftbridge_proto::api;
use tonic::{Request, Status};

use super::serve::connection_id;
use super::{ApiService, convert, status};
use crate::gate::identity_of;

impl ApiService {
    pub(super) async fn on_set_cursor(
        &self,
        request: Request<api::SetCursorRequest>,
    ) -> Result<api::SetCursorResponse, Status> {
        let (identity, connection_id) = (identity_of(&request), connection_id(&request));
        let set = convert::set_cursor(request.into_inner(), connection_id).map_err(|error| status::invalid(&error))?;
        let set = self.gate.admit(&identity, set).map_err(|denied| status::denied(&denied))?;
        self.broker.cursors().set_cursor(set).await.map_err(|error| status::cursor(&error))?;
        Ok(api::SetCursorResponse {})
    }

    pub(super) async fn on_fetch_cursor(
        &self,
        request: Request<api::FetchCursorRequest>,
    ) -> Result<api::FetchCursorResponse, Status> {
        let (identity, connection_id) = (identity_of(&request), connection_id(&request));
        let fetch =
            convert::fetch_cursor(request.into_inner(), connection_id).map_err(|error| status::invalid(&error))?;
        let fetch = self.gate.admit(&identity, fetch).map_err(|denied| status::denied(&denied))?;
        let found = self.broker.cursors().fetch_cursor(fetch).await.map_err(|error| status::cursor(&error))?;
        Ok(convert::found_cursor(found))
    }
}
