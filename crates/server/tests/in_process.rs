//! Servers in the process of a test.

#![cfg(test)]

use liftbridge_client::{Client, NewStream};
use liftbridge_server::InProcessServer;
use tempfile::TempDir;

fn start(data: &TempDir) -> Result<InProcessServer, liftbridge_server::ServerError> {
    let file = data.path().join("liftbridge.yaml");
    let settings =
        format!("listen: 127.0.0.1:0\nhttp.listen: 127.0.0.1:0\ndata.dir: {}\n", data.path().join("data").display());
    std::fs::write(&file, settings).unwrap();
    InProcessServer::start(["--config".into(), file.into_os_string()])
}

async fn client_of(server: &InProcessServer) -> Client {
    Client::builder([server.addresses().grpc.to_string()]).connect().await.unwrap()
}

#[tokio::test]
async fn two_servers_run_side_by_side_and_one_starts_again_with_its_streams() {
    let (data, other_data) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (server, other) = (start(&data).unwrap(), start(&other_data).unwrap());
    let create = async |server: &InProcessServer| client_of(server).await.create_stream(NewStream::new("orders")).await;
    assert_eq!((create(&server).await, create(&other).await), (Ok(()), Ok(())));
    let in_use = start(&data).unwrap_err();
    assert!(in_use.to_string().contains("in use"), "{in_use}");
    tokio::task::spawn_blocking(|| server.stop()).await.unwrap().unwrap();
    let again = start(&data).unwrap();
    assert_eq!(create(&again).await.unwrap_err().to_string(), "stream `orders` already exists");
    tokio::task::spawn_blocking(|| drop((again, other))).await.unwrap();
}
