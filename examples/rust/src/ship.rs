//! Reads the orders in a consumer group.

use std::error::Error;

use liftbridge_client::{Client, ConsumerOptions, Start};

use crate::Order;

pub(crate) async fn ship(client: &Client, limit: usize) -> Result<(), Box<dyn Error>> {
    let options = ConsumerOptions::new(["rust-orders"]).start(Start::Earliest);
    let mut consumer = client.join_group("rust-shipping", options).await?;
    for _ in 0..limit {
        // Asking for a message marks the one before it as done, so a crash skips no order.
        let message = consumer.next().await?;
        let order: Order = serde_json::from_slice(&message.value)?;
        println!("shipped {} to {}", order.item, order.customer);
    }
    consumer.commit().await?;
    Ok(consumer.close().await?)
}
