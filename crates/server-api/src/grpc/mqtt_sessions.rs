//! The calls that list and end the sessions of MQTT's clients.

use liftbridge_auth::Action;
use liftbridge_broker::KickMqttSession;
use liftbridge_gate::Need;
use liftbridge_proto::v1;
use tonic::Status;

use super::admission::{Call, ask};
use super::{ApiService, status};

impl ApiService {
    pub(super) async fn on_list_mqtt_sessions(
        &self,
        Call { caller, request }: Call<v1::ListMqttSessionsRequest>,
    ) -> Result<v1::ListMqttSessionsResponse, Status> {
        let admitted = ask(&caller, Need::on_cluster(Action::Diagnose))?;
        let listed = self.broker.mqtt().list_sessions(&admitted, &request.get_ref().find).await;
        let listed = listed.map_err(|error| status::of(&error))?;
        let sessions = listed.sessions.into_iter().map(|session| v1::MqttSession {
            user: session.key.user,
            client_id: session.key.client_id,
            server: session.server,
            filters: session.filters,
            filter_count: session.filter_count,
            lag: session.lag,
            missed: session.missed,
            expires_in_seconds: session.expires_in_seconds,
            trouble: session.trouble,
        });
        Ok(v1::ListMqttSessionsResponse { sessions: sessions.collect(), count: listed.count })
    }

    pub(super) async fn on_kick_mqtt_session(
        &self,
        Call { caller, request }: Call<v1::KickMqttSessionRequest>,
    ) -> Result<v1::KickMqttSessionResponse, Status> {
        let v1::KickMqttSessionRequest { user, client_id } = request.into_inner();
        let kicked = caller.change(KickMqttSession { user, client_id }, |it| self.broker.mqtt().kick(it)).await;
        kicked.map_err(status::refused)?.map_err(|error| status::of(&error))?;
        Ok(v1::KickMqttSessionResponse {})
    }
}
