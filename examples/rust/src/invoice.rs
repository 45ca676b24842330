//! Writes exactly one invoice for each order, even if this process or a server is killed.

use std::error::Error;

use liftbridge_client::{Client, ConsumerOptions, Outgoing, Start};
use serde_json::json;

use crate::Order;

pub(crate) async fn invoice(client: &Client, limit: usize) -> Result<(), Box<dyn Error>> {
    // This shuts out an earlier process with the same name, and aborts its open transaction.
    let mut producer = client.transactional("rust-invoicing-1").open().await?;
    let options = ConsumerOptions::new(["rust-orders"]).start(Start::Earliest);
    let mut consumer = client.join_group("rust-invoicing", options.commit_on_request()).await?;
    let mut invoiced = 0;
    while invoiced < limit {
        let order: Order = serde_json::from_slice(&consumer.next().await?.value)?;
        let invoice = json!({"customer": order.customer, "cents": order.cents});
        let message = Outgoing::new(invoice.to_string()).key(order.customer.clone()).by_key();
        let mut transaction = producer.begin();
        // If this fails, the commit returns the same error.
        let _ = transaction.publish("rust-invoices", message).await;
        match transaction.commit_with(&mut consumer).await {
            Ok(_) => {
                println!("invoiced {}", order.customer);
                invoiced += 1;
            }
            // The consumer delivers the same order again.
            Err(error) if error.retryable() => eprintln!("{error}"),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(consumer.close().await?)
}
