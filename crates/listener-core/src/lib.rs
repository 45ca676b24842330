//! What listeners share without HTTP. Those for Kafka, MQTT and NATS must not depend on the HTTP libraries, so they
//! cannot use `liftbridge-listener`.

mod acceptor;
mod log_throttle;
mod tls;
mod watched_socket;

pub use acceptor::{Acceptor, ClientSocket, NotAccepted, Service};
pub use log_throttle::LogThrottle;
pub use tls::{CurrentTls, accept_tls, client_certificate};
pub use watched_socket::WatchedSocket;
