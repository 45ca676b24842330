//! Service `liftbridge.v1.Links`: the calls of operators, and those of the links of other clusters.

use std::sync::Arc;

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::LinkError;
use liftbridge_gate::{ChangeLinks, Need};
use liftbridge_proto::v1;
use liftbridge_proto::v1::links_server::Links;
use liftbridge_types::internal_streams::SCHEMAS;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::admission::{Call, ask};
use super::service::{ApiService, calls};
use super::status;

pub(super) const COPY_PATH: &str = "/liftbridge.v1.Links/Copy";
/// Each has at most 64 KiB.
const WAITING_PIECES_MAX: usize = 8;

type Pieces = ReceiverStream<Result<v1::CopyPiece, Status>>;

calls! {
    impl Links with "Copy" copy on_copy(CopyRequest) -> CopyStream = Pieces;
    "ChangeLink" change_link on_change_link(ChangeLinkRequest) -> ChangeLinkResponse;
    "LinkStatus" link_status on_link_status(LinkStatusRequest) -> LinkStatusResponse;
    "LinkRules" link_rules on_link_rules(LinkRulesRequest) -> LinkRulesResponse;
    "CheckLinks" check_links on_check_links(CheckLinksRequest) -> CheckLinksResponse;
    "Describe" describe on_describe_source(DescribeSourceRequest) -> SourceDescription;
    "Positions" positions on_positions(PositionsRequest) -> PositionsResponse;
    "Demote" demote on_demote(DemoteRequest) -> DemoteResponse;
    "ReturnStrays" return_strays on_return_strays(ReturnStraysRequest) -> ChangeLinkResponse;
}

fn answer<T>(outcome: Result<T, LinkError>) -> Result<T, Status> {
    outcome.map_err(|error| status::of(&error))
}

impl ApiService {
    async fn on_change_link(&self, call: Call<v1::ChangeLinkRequest>) -> Result<v1::ChangeLinkResponse, Status> {
        let (caller, request) = call.into_parts();
        let change = ChangeLinks { demoted: None, details: format!("{request:?}") };
        answer(caller.change(change, |_| Box::pin(self.links.change(request))).await.map_err(status::refused)?)
    }

    async fn on_link_status(&self, call: Call<v1::LinkStatusRequest>) -> Result<v1::LinkStatusResponse, Status> {
        ask(&call.caller, Need::on_cluster(Action::ClusterStatus))?;
        let mut streams = self.links.status().await;
        streams.retain(|it| it.stream.is_empty() || call.caller.sees(Resource::stream(&it.stream)));
        Ok(v1::LinkStatusResponse { streams })
    }

    async fn on_link_rules(&self, call: Call<v1::LinkRulesRequest>) -> Result<v1::LinkRulesResponse, Status> {
        let (caller, request) = call.into_parts();
        ask(&caller, Need::on_cluster(Action::ManageAccess))?;
        answer(Box::pin(self.links.rules(&request.link)).await)
    }

    async fn on_check_links(&self, call: Call<v1::CheckLinksRequest>) -> Result<v1::CheckLinksResponse, Status> {
        let (caller, request) = call.into_parts();
        ask(&caller, Need::on_cluster(Action::ClusterStatus))?;
        answer(self.links.check(&caller, request).await)
    }

    async fn on_describe_source(&self, call: Call<v1::DescribeSourceRequest>) -> Result<v1::SourceDescription, Status> {
        let (caller, request) = call.into_parts();
        ask(&caller, Need::on_cluster(Action::FetchMetadata))?;
        answer(self.links.describe(&caller, request).await)
    }

    async fn on_positions(&self, call: Call<v1::PositionsRequest>) -> Result<v1::PositionsResponse, Status> {
        let (caller, request) = call.into_parts();
        ask(&caller, Need::on_cluster(Action::FetchMetadata))?;
        answer(self.links.positions(&caller, request).await)
    }

    async fn on_demote(&self, call: Call<v1::DemoteRequest>) -> Result<v1::DemoteResponse, Status> {
        let (caller, request) = call.into_parts();
        let change = ChangeLinks { demoted: Some(request.stream.clone()), details: format!("{request:?}") };
        let generation = caller.change(change, |_| self.links.demote(request)).await.map_err(status::refused)?;
        Ok(v1::DemoteResponse { generation: answer(generation)? })
    }

    /// Strays are stored as the server's own copies, which may exceed the size of a message. So their sender needs the
    /// right with which it has demoted the stream, too.
    async fn on_return_strays(&self, call: Call<v1::ReturnStraysRequest>) -> Result<v1::ChangeLinkResponse, Status> {
        let (caller, request) = call.into_parts();
        // No client may publish to the registry's stream. Each stray schema needs the right for its subject instead.
        if request.stream != SCHEMAS.name || request.schemas.is_empty() {
            ask(&caller, Need::on(Action::Publish, &request.stream))?;
        }
        ask(&caller, Need::on(Action::AlterStream, &request.stream))?;
        answer(self.links.return_strays(&caller, request).await).map(|()| v1::ChangeLinkResponse::default())
    }

    async fn on_copy(&self, call: Call<Streaming<v1::CopyRequest>>) -> Result<Pieces, Status> {
        let (caller, requests) = call.into_parts();
        ask(&caller, Need::on_cluster(Action::FetchMetadata))?;
        let slot = caller.open_subscription().map_err(status::refused)?;
        let (answers, pieces) = mpsc::channel(WAITING_PIECES_MAX);
        let copying = Arc::clone(&self.links).copy(caller.clone(), requests, answers.clone());
        let stopping = self.lifetime.stopping.clone();
        self.lifetime.tasks.spawn(caller.in_turns(async move {
            if let Some(Err(end)) = stopping.run_until_cancelled(copying).await {
                let _ = answers.try_send(Err(end));
            }
            drop(slot);
        }));
        Ok(ReceiverStream::new(pieces))
    }
}
