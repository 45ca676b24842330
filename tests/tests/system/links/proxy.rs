//! The way between two clusters. It can be cut, and it can be slow.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

const TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Copy)]
struct Route {
    target: SocketAddr,
    is_cut: bool,
    bytes_per_second: Option<usize>,
}

pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    /// Each change ends the connections.
    route: watch::Sender<Route>,
}

impl Proxy {
    pub(super) async fn to(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (route, mut changes) = watch::channel(Route { target, is_cut: false, bytes_per_second: None });
        tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                tokio::select! {
                    biased;
                    changed = changes.changed() => match changed {
                        Ok(()) => connections.shutdown().await,
                        Err(_) => return,
                    },
                    Ok((near, _)) = listener.accept() => drop(connections.spawn(forward(near, *changes.borrow()))),
                }
            }
        });
        Self { address, route }
    }

    pub(super) fn set_target(&self, target: SocketAddr) {
        self.route.send_modify(|route| route.target = target);
    }

    pub(super) fn cut(&self, is_cut: bool) {
        self.route.send_modify(|route| route.is_cut = is_cut);
    }

    pub(super) fn slow_down(&self, bytes_per_second: usize) {
        self.route.send_modify(|route| route.bytes_per_second = Some(bytes_per_second));
    }
}

async fn forward(near: TcpStream, route: Route) -> std::io::Result<()> {
    if route.is_cut {
        return Ok(());
    }
    let far = TcpStream::connect(route.target).await?;
    near.set_nodelay(true).and(far.set_nodelay(true))?;
    let (mut asked, mut answers) = near.into_split();
    let (mut answered, mut questions) = far.into_split();
    let back = async {
        let mut buffer = vec![0; route.bytes_per_second.map_or(1 << 16, |it| it / 100)];
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while let count @ 1.. = answered.read(&mut buffer).await? {
            answers.write_all(&buffer[..count]).await?;
            if route.bytes_per_second.is_some() {
                ticks.tick().await;
            }
        }
        Ok(())
    };
    tokio::select! {
        ended = back => ended,
        ended = tokio::io::copy(&mut asked, &mut questions) => ended.map(drop),
    }
}
