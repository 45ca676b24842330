//! Copies one stream into another exactly once, even if this process or a server is killed at any moment.
//!
//! ```sh
//! cargo run -p liftbridge-client --example copy_job -- 127.0.0.1:9292 orders invoices billing-1
//! ```
//!
//! Both streams must exist. Several processes share the work if each has its own name, which is the last argument.

use std::time::Duration;

use liftbridge_client::{Client, ConsumerOptions, Outgoing};
use tokio::time::{Instant, timeout_at};

/// How long a transaction takes messages. A longer one costs less, and its readers wait longer.
const TRANSACTION_TIME: Duration = Duration::from_millis(100);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [address, from, to, name] = &arguments[..] else { return Err("usage: copy_job ADDRESS FROM TO NAME".into()) };
    let client = Client::builder(address.split(',')).connect().await?;
    // This fences the former process of the name, and aborts its open transaction.
    let mut producer = client.transactional(name).open().await?;
    let options = ConsumerOptions::new([from]).id(name).commit_on_request();
    let mut source = client.join_group(&format!("copy-to-{to}"), options).await?;
    loop {
        let mut message = source.next().await?;
        let (mut transaction, end) = (producer.begin(), Instant::now() + TRANSACTION_TIME);
        loop {
            let copy = Outgoing::new(message.value).key(message.key.unwrap_or_default()).by_key();
            // The commit returns the error of a publish again.
            if transaction.publish(to, copy).await.is_err() || Instant::now() >= end {
                break;
            }
            let Ok(next) = timeout_at(end, source.next()).await else { break };
            message = next?;
        }
        match transaction.commit_with(&mut source).await {
            Ok(_) => {}
            // `source` delivers the same messages again.
            Err(error) if error.retryable() => eprintln!("{error}"),
            Err(error) => return Err(error.into()),
        }
    }
}
