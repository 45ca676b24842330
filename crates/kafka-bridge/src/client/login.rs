//! The client's side of a login by SASL.

use bytes::Bytes;
use liftbridge_auth::{ScramClient, ScramHash};
use liftbridge_kafka_codec::messages::{sasl_authenticate, sasl_handshake};

use super::connection::Connection;
use super::settings::Sasl;
use crate::trouble::Trouble;

pub(super) async fn log_in(connection: &mut Connection, Sasl { scram, user, password }: &Sasl) -> Result<(), Trouble> {
    let mechanism = scram.map_or("PLAIN", ScramHash::mechanism).to_owned();
    let shaken = connection.call(&sasl_handshake::Request { mechanism }).await?;
    Trouble::check("log in", shaken.error_code, Some(&format!("the broker has: {}", shaken.mechanisms.join(", "))))?;
    let Some(hash) = scram else { return send(connection, format!("\0{user}\0{}", password.expose())).await.map(drop) };
    let distrusted = |error| Trouble::lasting(format!("the broker's part of the login cannot be trusted: {error}"));
    let (mut client, first) = ScramClient::begin(*hash, user, &format!("{:032x}", rand::random::<u128>()));
    let proof = client.prove(password, &send(connection, first).await?).map_err(distrusted)?;
    client.finish(&send(connection, proof).await?).map_err(distrusted)
}

async fn send(connection: &mut Connection, message: String) -> Result<Bytes, Trouble> {
    let answer = connection.call(&sasl_authenticate::Request { auth_bytes: message.into() }).await?;
    Trouble::check("log in", answer.error_code, answer.error_message.as_deref()).map(|()| answer.auth_bytes)
}
