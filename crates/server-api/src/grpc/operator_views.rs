//! The calls about what needs attention, and about the connections of clients.

use liftbridge_broker::{AttentionItem, CloseClient};
use liftbridge_proto::v1;
use tonic::Status;

use super::admission::Call;
use super::{ApiService, status};

impl ApiService {
    pub(super) async fn on_list_attention(
        &self,
        call: Call<v1::ListAttentionRequest>,
    ) -> Result<v1::ListAttentionResponse, Status> {
        let found = call.caller.attention(&self.broker).await.map_err(status::refused)?;
        let item = |AttentionItem { kind, name, text }| v1::AttentionItem { kind: kind.name().to_owned(), name, text };
        let items = found.items.into_iter().map(item).collect();
        Ok(v1::ListAttentionResponse { items, count: found.count, is_partial: found.is_partial })
    }

    pub(super) async fn on_list_clients(
        &self,
        Call { caller, request }: Call<v1::ListClientsRequest>,
    ) -> Result<v1::ListClientsResponse, Status> {
        let found = caller.list_clients(&self.broker, request.into_inner().find).await.map_err(status::refused)?;
        let clients = found.clients.into_iter().map(|it| v1::ConnectedClient {
            id: it.id,
            server: it.server,
            protocol: it.protocol,
            address: it.address,
            user: it.user,
            client_id: it.client_id,
            library: it.library,
            connected_at: it.connected_at.as_nanos(),
            in_bytes_per_second: it.in_bytes_per_second,
            out_bytes_per_second: it.out_bytes_per_second,
            last_refusal: it.last_refusal.map(|it| v1::ClientRefusal { at: it.at.as_nanos(), text: it.text }),
        });
        Ok(v1::ListClientsResponse {
            clients: clients.collect(),
            count: found.count,
            missing_servers: found.missing_servers,
        })
    }

    pub(super) async fn on_close_client(
        &self,
        Call { caller, request }: Call<v1::CloseClientRequest>,
    ) -> Result<v1::CloseClientResponse, Status> {
        let request = CloseClient { id: request.into_inner().id };
        let closed = caller.change(request, |it| self.broker.admin().close_client(it)).await;
        closed.map_err(status::refused)?.map_err(|error| status::of(&error))?;
        Ok(v1::CloseClientResponse {})
    }
}
