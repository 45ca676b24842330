//! Publishes three orders. The second has an amount that cannot be billed.

use std::error::Error;

use liftbridge_client::{AckPolicy, Client, Outgoing};

use crate::Order;

pub(crate) fn orders() -> [Order; 3] {
    [
        Order { customer: "ada".into(), item: "tea".into(), cents: 450 },
        Order { customer: "bob".into(), item: "cake".into(), cents: -1 },
        Order { customer: "eve".into(), item: "coffee".into(), cents: 300 },
    ]
}

pub(crate) async fn publish(client: &Client) -> Result<(), Box<dyn Error>> {
    for order in orders() {
        let message = Outgoing::new(serde_json::to_vec(&order)?).key(order.customer).by_key();
        // Only `All` waits until the order is on the disks, and makes the client's retries safe.
        client.publish("rust-orders", message.ack(AckPolicy::All)).await?;
    }
    println!("published {} orders", orders().len());
    Ok(())
}
