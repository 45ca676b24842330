//! A PublishAsync stream that matches answers to requests by correlation id.

use std::collections::HashMap;

use tokio::sync::mpsc::{Sender, channel};
use tonic::{Code, Status, Streaming};

use super::{Client, wire};
use crate::server::within;

/// How many requests the test may send before the server reads them.
const UNREAD_MAX: usize = 1024;

/// An open PublishAsync stream.
#[derive(Debug)]
pub struct Pipeline {
    requests: Sender<wire::PublishRequest>,
    responses: Streaming<wire::PublishResponse>,
    early: HashMap<String, wire::PublishResponse>,
    published: u64,
}

impl Pipeline {
    /// Opens the stream. The server has to accept it before the first request.
    pub async fn open(client: &mut Client) -> Self {
        let (requests, queue) = channel(UNREAD_MAX);
        let stream = tokio_stream::wrappers::ReceiverStream::new(queue);
        let opened = within("an accepted PublishAsync stream", client.publish_async(stream)).await;
        let responses = opened.expect("PublishAsync can be opened").into_inner();
        Self { requests, responses, early: HashMap::new(), published: 0 }
    }

    /// Sends a request, and returns its correlation id. A request without one gets a new one.
    pub async fn send(&mut self, mut request: wire::PublishRequest) -> Result<String, Status> {
        self.published += 1;
        if request.correlation_id.is_empty() {
            request.correlation_id = format!("publish-{}", self.published);
        }
        let id = request.correlation_id.clone();
        let sent = within("room in the pipeline", self.requests.send(request)).await;
        sent.map_err(|_| Status::new(Code::Unavailable, "the stream has ended"))?;
        Ok(id)
    }

    /// The next answer, to any request.
    pub async fn next(&mut self) -> Result<wire::PublishResponse, Status> {
        let response = within("a publish response", self.responses.message()).await?;
        response.ok_or_else(|| Status::new(Code::Ok, "the server ended the stream"))
    }

    /// The answer to one request. Answers to others are kept for later.
    pub async fn answer(&mut self, id: &str) -> Result<wire::PublishResponse, Status> {
        loop {
            if let Some(response) = self.early.remove(id) {
                return Ok(response);
            }
            let response = self.next().await?;
            self.early.insert(response.correlation_id.clone(), response);
        }
    }

    /// Publishes a message and waits for the ack. A refusal is returned as an error.
    pub async fn publish(&mut self, request: wire::PublishRequest) -> Result<wire::Ack, wire::PublishAsyncError> {
        let failed = |status: Status| wire::PublishAsyncError {
            code: wire::publish_async_error::Code::Unknown.into(),
            message: status.to_string(),
            ..Default::default()
        };
        let id = self.send(request).await.map_err(failed)?;
        let response = self.answer(&id).await.map_err(failed)?;
        match response.async_error {
            Some(error) => {
                assert_eq!(response.ack, Some(wire::Ack::default()), "beside an error there is an empty ack");
                Err(error)
            }
            None => Ok(response.ack.expect("a success has an ack")),
        }
    }

    /// Ends the requests, and reads the remaining answers up to the end of the stream.
    pub async fn finish(mut self) -> (Vec<wire::PublishResponse>, Status) {
        drop(self.requests);
        let mut responses: Vec<_> = self.early.into_values().collect();
        loop {
            match within("a publish response", self.responses.message()).await {
                Ok(Some(response)) => responses.push(response),
                Ok(None) => return (responses, Status::ok("")),
                Err(status) => return (responses, status),
            }
        }
    }
}
