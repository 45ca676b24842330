//! A small shop. It runs all its steps for three orders, or the one step that its argument names.
//!
//! It has streams of its own, because Kafka's clients put a key into another partition, and keep
//! their groups apart from those of this client.

mod bill;
mod invoice;
mod pay;
mod publish;
mod ship;

use std::error::Error;
use std::time::Duration;

use liftbridge_client::{
    Client, Code, CreateStreamError, NewStream, QueueChanges, QueueError, ReplicationFactor,
};
use serde::{Deserialize, Serialize};

const STEPS: [&str; 5] = ["publish", "ship", "bill", "pay", "invoice"];

#[derive(Serialize, Deserialize)]
struct Order {
    customer: String,
    item: String,
    cents: i64,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let servers = std::env::var("SHOP_GRPC").unwrap_or_else(|_| "127.0.0.1:9292".to_owned());
    let client = Client::builder(servers.split(',')).connect().await?;
    create_streams_and_queue(&client).await?;
    // A reader that runs alone continues until Ctrl-C, as in a real service.
    if let Some(step) = std::env::args().nth(1) {
        return run(&client, &step, usize::MAX).await;
    }
    for step in STEPS {
        run(&client, step, publish::orders().len()).await?;
    }
    Ok(())
}

async fn run(client: &Client, step: &str, limit: usize) -> Result<(), Box<dyn Error>> {
    match step {
        "publish" => publish::publish(client).await,
        "ship" => ship::ship(client, limit).await,
        "bill" => bill::bill(client, limit).await,
        "pay" => pay::pay(client).await,
        "invoice" => invoice::invoice(client, limit).await,
        _ => Err(format!("the steps are: {}", STEPS.join(", ")).into()),
    }
}

/// An earlier run may have created them.
async fn create_streams_and_queue(client: &Client) -> Result<(), Box<dyn Error>> {
    for name in ["rust-orders", "rust-payments", "rust-invoices"] {
        // Without this, a stream has one replica even in a cluster.
        let replicas = ReplicationFactor::Count(client.default_replicas(name).await?);
        let stream = NewStream::new(name).partitions(2).replication_factor(replicas);
        match client.create_stream(stream).await {
            Ok(()) | Err(CreateStreamError::Exists { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let queue = QueueChanges::new().streams(["rust-orders"]);
    let queue = queue.tries(bill::TRIES).retry([Duration::from_secs(1)]);
    match client.create_queue("rust-billing", queue).await {
        Ok(_) => Ok(()),
        Err(QueueError::Call(error)) if error.code == Code::AlreadyExists => Ok(()),
        Err(error) => Err(error.into()),
    }
}
