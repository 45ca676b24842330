//! Works a queue. The server retries a failed job, and in the end keeps it as a dead letter.

use std::error::Error;

use liftbridge_client::Client;

use crate::Order;

pub(crate) const TRIES: u16 = 3;

fn charge(json: &[u8]) -> Result<(), Box<dyn Error>> {
    let order: Order = serde_json::from_slice(json)?;
    if order.cents <= 0 {
        return Err("the amount must be positive".into());
    }
    println!("billed {} {} cents", order.customer, order.cents);
    Ok(())
}

pub(crate) async fn bill(client: &Client, limit: usize) -> Result<(), Box<dyn Error>> {
    let mut queue = client.queue("rust-billing").at_once(1).open().await?;
    let mut ended = 0;
    while ended < limit {
        let job = queue.next().await?;
        let attempt = job.tries();
        let charged = charge(&job.message().value);
        if charged.is_ok() || attempt >= TRIES.into() {
            ended += 1;
        }
        let settled = match charged {
            Ok(()) => job.ack(),
            Err(error) => {
                let key = job.message().key.as_deref().unwrap_or_default();
                println!("attempt {attempt} for {} failed: {error}", String::from_utf8_lossy(key));
                job.retry(error)
            }
        };
        if let Err(error) = settled.await {
            eprintln!("the job may be delivered again: {error}");
        }
    }
    queue.close().await;
    Ok(())
}
