//! The Rust program of `docs/grpc.md`. It needs a running `cargo demo`.

use futures_util::StreamExt as _;
use liftbridge_client::{AckPolicy, Client, CreateStreamError, NewStream, Outgoing, Start, Stop, Subscribe};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::builder(["127.0.0.1:9292"]).connect().await?;
    match client.create_stream(NewStream::new("greetings-rust")).await {
        Ok(()) | Err(CreateStreamError::Exists { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    client.publish("greetings-rust", Outgoing::new("hello").ack(AckPolicy::All)).await?;
    let newest = Subscribe::new("greetings-rust").start(Start::Latest).stop(Stop::Latest);
    let mut messages = client.subscribe(newest).await?;
    while let Some(message) = messages.next().await {
        println!("{}", String::from_utf8_lossy(&message?.value));
    }
    Ok(())
}
