//! The Rust program of the README. It needs a running `cargo demo`.

use futures_util::StreamExt as _;
use liftbridge_client::{AckPolicy, Client, NewStream, Outgoing, Start, Stop, Subscribe};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::builder(["127.0.0.1:9292"]).connect().await?;
    client.create_stream(NewStream::new("greetings-rust")).await?;
    client.publish("greetings-rust", Outgoing::new("hello").ack(AckPolicy::All)).await?;
    let all = Subscribe::new("greetings-rust").start(Start::Earliest).stop(Stop::Latest);
    let mut messages = client.subscribe(all).await?;
    while let Some(message) = messages.next().await {
        println!("{}", String::from_utf8_lossy(&message?.value));
    }
    Ok(())
}
