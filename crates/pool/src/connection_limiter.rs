//! The connections of one listener, before and after their login.
//!
//! A new connection is a *stranger* until it is admitted for a user. Strangers use only the permits that users leave
//! free, and a few spare ones. When these run out, the oldest stranger of the address with the most makes way. So
//! strangers never keep a user out, and a client has as much time for its login as the others take to open that many
//! connections.

use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use liftbridge_auth::Owner;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::claim::Claim;
use crate::pool::{Full, Pool, Purpose, Refusals};
use crate::scheduler::{FairScheduler, SchedulerHandle};

/// The pause after the system could not accept a connection, for example because no file descriptor is free.
pub const ACCEPT_RETRY: Duration = Duration::from_millis(100);

static LATE_LOGINS: Refusals = Refusals::new(Purpose {
    label: "login_timeout",
    refusal: "it has not logged in within `auth.login.timeout`, so its connection is closed",
});

/// The limits of a listener.
pub struct ConnectionLimits {
    /// What a client is told beyond the limit.
    pub purpose: Purpose,
    /// How many connections users may have, without the reserve.
    pub connections_max: usize,
    /// How many strangers there may be while users have all permits.
    pub spare: usize,
    /// How long a connection may stay a stranger.
    pub login_time: Duration,
    /// The scheduler that all listeners of the server share.
    pub scheduler: FairScheduler,
    /// Whether clients without a login may do anything at the moment. Then their address takes the user's place.
    pub is_open: Box<dyn Fn() -> bool + Send + Sync>,
}

impl std::fmt::Debug for ConnectionLimits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConnectionLimits").field("connections_max", &self.connections_max).finish_non_exhaustive()
    }
}

/// The connections of one listener. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ConnectionLimiter(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    config: ConnectionLimits,
    admitted: Pool,
    strangers: Mutex<Strangers>,
}

#[derive(Debug, Default)]
struct Strangers {
    /// The signal that closes each of them, by address and in the order of arrival.
    by_address: HashMap<Owner, BTreeMap<u64, CancellationToken>>,
    count: usize,
    arrivals: u64,
}

/// The permit of one connection. Cheap to clone. It is free again when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct ConnectionPermit(Arc<PermitState>);

#[derive(Debug)]
struct PermitState {
    limiter: ConnectionLimiter,
    address: Owner,
    /// Its position in the order of arrival. 0 = it has never been a stranger.
    number: u64,
    arrived_at: Instant,
    claim: Mutex<Option<Claim>>,
    is_admitted: AtomicBool,
    was_refused: AtomicBool,
    has_deadline: AtomicBool,
    pushed_out: CancellationToken,
    turns: SchedulerHandle,
}

impl ConnectionLimiter {
    /// A listener without connections.
    pub fn new(config: ConnectionLimits) -> Self {
        let admitted = Pool::of_places(config.purpose, config.connections_max);
        Self(Arc::new(Shared { config, admitted, strangers: Mutex::default() }))
    }

    /// A listener whose clients count by their address alone.
    pub fn by_address(purpose: Purpose, connections_max: usize) -> Self {
        let is_open = Box::new(|| true);
        Self::new(ConnectionLimits {
            purpose,
            connections_max,
            spare: 0,
            login_time: Duration::ZERO,
            scheduler: FairScheduler::default(),
            is_open,
        })
    }

    /// Hands each new connection of a socket to `receive`, until the future is dropped.
    ///
    /// All listeners with the same scheduler take turns like one user. So a burst of connections does not hold up the
    /// clients that are connected already. `listener` is the name for the log.
    pub async fn accept_each(
        &self,
        listener: &str,
        socket: &TcpListener,
        mut receive: impl FnMut(TcpStream, SocketAddr),
    ) {
        let accepting = async {
            loop {
                match socket.accept().await {
                    Ok((stream, peer)) => receive(stream, peer),
                    Err(error) => {
                        tracing::warn!(listener, %error, "cannot accept a connection");
                        sleep(ACCEPT_RETRY).await;
                    }
                }
                end_turn().await;
            }
        };
        // No client has this address.
        self.0.config.scheduler.of(&Owner::at(Ipv4Addr::UNSPECIFIED.into())).take(accepting).await;
    }

    /// The permit of a new connection. `None` = it has to be closed at once.
    pub fn arrive(&self, from: IpAddr) -> Option<ConnectionPermit> {
        let Shared { config, admitted, .. } = &*self.0;
        let (address, is_open, pushed_out) = (Owner::at(from), (config.is_open)(), CancellationToken::new());
        let claim = is_open.then(|| admitted.try_take(Some(&address), 1)).flatten();
        let number = if claim.is_some() { 0 } else { self.add_stranger(&address, is_open, &pushed_out)? };
        Some(ConnectionPermit(Arc::new(PermitState {
            limiter: self.clone(),
            turns: config.scheduler.of(&address),
            address,
            number,
            arrived_at: Instant::now(),
            is_admitted: AtomicBool::new(claim.is_some()),
            was_refused: AtomicBool::new(is_open && claim.is_none()),
            has_deadline: AtomicBool::new(true),
            claim: Mutex::new(claim),
            pushed_out,
        })))
    }

    fn add_stranger(&self, address: &Owner, is_refused: bool, pushed_out: &CancellationToken) -> Option<u64> {
        let Shared { config, admitted, strangers } = &*self.0;
        let mut strangers = strangers.lock();
        if strangers.count >= config.spare + config.connections_max.saturating_sub(admitted.used()) {
            let own_count = strangers.by_address.get(address).map_or(0, BTreeMap::len);
            // Refused clients that pushed each other out would connect again without a pause. But each address gets
            // one permit, because its client may log in as a user that has room.
            let may_push_out = |count: usize| !is_refused || own_count == 0 || count > own_count + 1;
            let busiest = strangers.by_address.iter().max_by_key(|(_, connections)| connections.len());
            let busiest = busiest.filter(|(_, connections)| may_push_out(connections.len()));
            let oldest =
                busiest.and_then(|(address, connections)| Some((address.clone(), *connections.first_key_value()?.0)));
            admitted.refuse(Some(oldest.as_ref().map_or(address, |(address, _)| address)));
            let (busiest, oldest) = oldest?;
            strangers.remove(&busiest, oldest).inspect(CancellationToken::cancel);
        }
        strangers.arrivals += 1;
        strangers.count += 1;
        let number = strangers.arrivals;
        strangers.by_address.entry(address.clone()).or_default().insert(number, pushed_out.clone());
        Some(number)
    }
}

/// Lets the scheduler decide who runs next. `yield_now` would wait until the runtime has nothing else to do.
async fn end_turn() {
    let mut has_waited = false;
    poll_fn(|context| match std::mem::replace(&mut has_waited, true) {
        true => Poll::Ready(()),
        false => {
            context.waker().wake_by_ref();
            Poll::Pending
        }
    })
    .await;
}

impl Strangers {
    fn remove(&mut self, address: &Owner, number: u64) -> Option<CancellationToken> {
        let connections = self.by_address.get_mut(address)?;
        let removed = connections.remove(&number)?;
        if connections.is_empty() {
            self.by_address.remove(address);
        }
        self.count -= 1;
        Some(removed)
    }
}

impl ConnectionPermit {
    /// Whether the connection has not been admitted for a user, or for its address.
    pub fn is_stranger(&self) -> bool {
        !self.0.is_admitted.load(Ordering::Acquire)
    }

    /// The turns that the connection's tasks take on the processors.
    pub fn turns(&self) -> &SchedulerHandle {
        &self.0.turns
    }

    /// Whether it is a stranger because the limit was reached.
    pub fn is_refused(&self) -> bool {
        self.is_stranger() && self.0.was_refused.load(Ordering::Relaxed)
    }

    /// Counts the connection for an owner. It stays with its first user, because a proxy sends the requests of many.
    ///
    /// # Errors
    /// When the owner has too many connections.
    pub fn admit(&self, owner: &Owner) -> Result<(), Full> {
        let permit = &*self.0;
        let limiter = &*self.0.limiter.0;
        let mut claim = permit.claim.lock();
        let present = claim.as_ref().and_then(Claim::owner);
        if present.is_some_and(|present| present.user_name().is_some() || owner.user_name().is_none()) {
            return Ok(());
        }
        // The permit that it has as an address may be the last one.
        let was_admitted = claim.take().is_some();
        *claim = limiter.admitted.try_take(Some(owner), 1);
        if claim.is_none() {
            if was_admitted {
                claim.insert(limiter.admitted.claim(Some(&permit.address))).force(1);
            }
            permit.was_refused.store(true, Ordering::Relaxed);
            return Err(limiter.admitted.refuse(Some(owner)));
        }
        if owner.user_name().is_some() {
            permit.turns.move_to(owner);
        }
        permit.is_admitted.store(true, Ordering::Release);
        limiter.strangers.lock().remove(&permit.address, permit.number);
        Ok(())
    }

    /// Lets a stranger stay without a login, until it has to make way.
    pub fn lift_deadline(&self) {
        self.0.has_deadline.store(false, Ordering::Relaxed);
    }

    /// Resolves when a stranger has to make way for a newer one. Its connection must end at once.
    pub async fn until_pushed_out(&self) {
        self.0.pushed_out.cancelled().await;
    }

    /// Resolves when the time for the login is over, if the connection is still a stranger then.
    pub async fn until_late(&self) {
        self.until_stranger_for(self.0.limiter.0.config.login_time).await;
    }

    /// Resolves when a stranger has had as much time again, for the requests that it had begun.
    pub async fn until_far_too_late(&self) {
        self.until_stranger_for(2 * self.0.limiter.0.config.login_time).await;
    }

    /// Counts and logs that the connection is closed because its client has not logged in.
    pub fn report_late(&self) {
        if !self.is_refused() {
            LATE_LOGINS.add(Some(&self.0.address));
        }
    }

    /// Resolves when the connection has to end: it is pushed out, or late. For protocols that cannot warn a client.
    pub async fn until_over(&self) {
        tokio::select! {
            () = self.until_pushed_out() => {}
            () = self.until_late() => self.report_late(),
        }
    }

    async fn until_stranger_for(&self, time: Duration) {
        if self.is_stranger() {
            sleep_until(self.0.arrived_at + time).await;
        }
        if !self.is_stranger() || !self.0.has_deadline.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for PermitState {
    fn drop(&mut self) {
        if !*self.is_admitted.get_mut() {
            self.limiter.0.strangers.lock().remove(&self.address, self.number);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const LOGIN_TIME: Duration = Duration::from_secs(10);

    fn limiter(is_open: bool) -> ConnectionLimiter {
        let (purpose, is_open) = (Purpose { label: "test", refusal: "full" }, Box::new(move || is_open));
        ConnectionLimiter::new(ConnectionLimits {
            purpose,
            connections_max: 8,
            spare: 2,
            login_time: LOGIN_TIME,
            scheduler: FairScheduler::default(),
            is_open,
        })
    }

    fn arrive(limiter: &ConnectionLimiter, host: u8) -> Option<ConnectionPermit> {
        limiter.arrive([10, 0, 0, host].into())
    }

    fn is_pushed_out(place: &ConnectionPermit) -> bool {
        place.until_pushed_out().now_or_never().is_some()
    }

    #[tokio::test]
    async fn other_tasks_run_between_the_connections_of_a_burst() {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let burst =
            Vec::from_iter((0..32).map(|_| std::net::TcpStream::connect(socket.local_addr().unwrap()).unwrap()));
        let (turns, (tell, mut told)) = (Arc::new(Mutex::new(0_u64)), tokio::sync::mpsc::unbounded_channel());
        let seen = Arc::clone(&turns);
        tokio::spawn(async move {
            limiter(true).accept_each("test", &socket, |_, _| tell.send(*seen.lock()).unwrap()).await;
        });
        tokio::spawn(async move {
            loop {
                *turns.lock() += 1;
                end_turn().await;
            }
        });
        let mut counts = Vec::new();
        while counts.len() < burst.len() {
            counts.push(told.recv().await.unwrap());
        }
        assert!(counts.is_sorted_by(|before, after| before < after), "{counts:?}");
    }

    #[test]
    fn strangers_make_way_oldest_first_and_not_at_the_cost_of_another_address() {
        let limiter = limiter(false);
        let modest = arrive(&limiter, 1).unwrap();
        let flood = Vec::from_iter((0..12).map(|_| arrive(&limiter, 2).unwrap()));
        assert_eq!(flood.iter().take_while(|place| is_pushed_out(place)).count(), 3);
        assert!(!flood[3..].iter().chain([&modest]).any(is_pushed_out));
    }

    #[test]
    fn many_addresses_without_a_login_do_not_keep_a_user_out() {
        let limiter = limiter(true);
        let _held = Vec::from_iter((2..40).filter_map(|host| arrive(&limiter, host)));
        assert!(arrive(&limiter, 1).unwrap().admit(&Owner::user("bob")).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stranger_without_a_deadline_stays() {
        let place = arrive(&limiter(false), 1).unwrap();
        place.lift_deadline();
        assert!(tokio::time::timeout(LOGIN_TIME * 100, place.until_over()).await.is_err());
    }

    #[test]
    fn a_user_with_all_places_keeps_only_itself_out() {
        let limiter = limiter(false);
        let ada = Owner::user("ada");
        let log_in = |owner: &Owner| arrive(&limiter, 1).filter(|place| place.admit(owner).is_ok());
        let mut of_ada = Vec::from_iter(std::iter::from_fn(|| log_in(&ada)));
        let of_bob = Vec::from_iter(std::iter::from_fn(|| log_in(&Owner::user("bob"))));
        assert_eq!((of_ada.len(), of_bob.len()), (8, 4));
        assert!(!of_ada.iter().any(is_pushed_out));
        drop((of_bob, of_ada.pop()));
        assert!(log_in(&ada).is_some());
    }

    #[test]
    fn without_logins_the_address_takes_the_users_place() {
        let limiter = limiter(true);
        let places = Vec::from_iter(std::iter::from_fn(|| arrive(&limiter, 1)));
        assert_eq!(places.iter().map(ConnectionPermit::is_refused).collect::<Vec<_>>()[7..], [false, true, true]);
        assert!(!arrive(&limiter, 2).unwrap().is_stranger());
        assert!(places[8].admit(&Owner::user("ada")).is_ok(), "a login shows that it is another client");
        assert!(places[0].admit(&Owner::user("ada")).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_connection_without_a_login_ends_at_the_deadline() {
        let limiter = limiter(false);
        let began = Instant::now();
        let [stranger, user] = [1, 2].map(|host| arrive(&limiter, host).unwrap());
        let mut user_is_over = Box::pin(user.until_over());
        assert!(user_is_over.as_mut().now_or_never().is_none());
        user.admit(&Owner::user("ada")).unwrap();
        stranger.until_over().await;
        assert_eq!(began.elapsed(), LOGIN_TIME);
        assert!(tokio::time::timeout(10 * LOGIN_TIME, user_is_over).await.is_err());
    }
}
