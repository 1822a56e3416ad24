//! Connects to a node by whichever transport works: its addresses, a stream that it offers, or a stream through a manager.
//!
//! Whole TLS handshakes are raced, because an open stream proves nothing: another host of this site may have the node's private address,
//! and an offered stream may have been cut by a partition.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use rcon_identity::Identity;
use rcon_membership::{members::Member, view::View};
use rcon_rpc::{Authenticated, Dialer, Keepalive, Race};
use rcon_types::{Failure, FailureKind, Role};
use tokio::{io::DuplexStream, time::timeout};
use tracing::debug;

use super::reverse::{self, Offers};

/// How long an attempt is waited for before the next begins beside it.
const HEAD_START: Duration = Duration::from_millis(300);
/// The same for the address of a node behind NAT, which is either in this site or not reachable at all.
const HEAD_START_BEHIND_NAT: Duration = Duration::from_millis(50);
/// How long it may take to open a stream through a manager that must first ask the node for one: about seven round trips.
const INDIRECT: Duration = Duration::from_secs(6);

/// One transport to try.
struct Attempt<T> {
    head_start: Duration,
    /// Whether its failure is the one to report if all fail.
    is_direct: bool,
    connect: BoxFuture<'static, Result<T, Failure>>,
}

/// One connection to `member`.
pub(super) fn connect(
    dialer: &Dialer,
    member: &Member,
    offers: &Offers,
    view: Option<View>,
) -> BoxFuture<'static, Result<Authenticated, Failure>> {
    let head_start = if member.translated.is_some() { HEAD_START_BEHIND_NAT } else { HEAD_START };
    let direct = |addresses| Attempt { head_start, is_direct: true, connect: dialer.direct(addresses) };
    let mut attempts = Vec::from_iter(member.addresses().map(direct));
    let Some(view) = view else { return race(attempts).boxed() };
    let indirect = |stream| Attempt { head_start: HEAD_START, is_direct: false, connect: dialer.over(in_time(stream).boxed()) };
    let is_manager = view.identity.role() == Role::Manager;
    if is_manager {
        let position = if offers.is_offering(member.id) { 0 } else { attempts.len() };
        attempts.insert(position, indirect(offers.clone().take(member.clone()).boxed()));
    }
    // Each manager calls the nodes that are down all the time, and no other manager has a connection of theirs.
    if member.is_ready || !is_manager {
        attempts.extend(reverse::through_managers(&view.link, member.id).into_iter().map(indirect));
    }
    race(attempts).boxed()
}

/// A stream from this manager to the control port of `member`, for another node. Never through a further manager: that node asks each.
pub(super) fn stream(
    member: &Member,
    offers: &Offers,
    own: &Arc<Identity>,
) -> Result<BoxFuture<'static, Result<DuplexStream, Failure>>, Failure> {
    let mut attempts = vec![Attempt { head_start: HEAD_START, is_direct: false, connect: offers.clone().take(member.clone()).boxed() }];
    if let Some(addresses) = member.addresses() {
        let channel = rcon_rpc::connect_any(&addresses, own, Some(member.id), Keepalive::default())?;
        attempts.push(Attempt { head_start: HEAD_START, is_direct: true, connect: reverse::open(channel, member.id).boxed() });
    }
    Ok(race(attempts).boxed())
}

async fn in_time(open: BoxFuture<'static, Result<DuplexStream, Failure>>) -> Result<DuplexStream, Failure> {
    timeout(INDIRECT, open).await.unwrap_or_else(|_| Err(Failure::new(FailureKind::Unavailable, "no stream was opened in time")))
}

/// The first success, or else the failure of the direct attempt.
async fn race<T>(attempts: Vec<Attempt<T>>) -> Result<T, Failure> {
    let direct = attempts.iter().position(|attempt| attempt.is_direct);
    let mut race = Race::new(attempts.into_iter().map(|attempt| (attempt.head_start, attempt.connect)));
    let mut reported = Failure::new(FailureKind::Unavailable, "the node has no address");
    while let Some((position, result)) = race.next_result().await {
        match result {
            Ok(connection) => return Ok(connection),
            Err(failure) if Some(position) == direct => reported = failure,
            Err(failure) => debug!(%failure, "an indirect connection to a node failed"),
        }
    }
    Err(reported)
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn failed_and_silent_transports_give_way_and_the_direct_failure_is_reported() {
        let ends = |is_direct, result: Result<u8, &str>| {
            let result = result.map_err(|why| Failure::new(FailureKind::Unavailable, why.to_owned()));
            Attempt { head_start: Duration::from_secs(3600), is_direct, connect: ready(result).boxed() }
        };
        let silent = || Attempt { head_start: Duration::ZERO, is_direct: false, connect: pending().boxed() };
        assert_eq!(race(vec![ends(true, Ok(1)), ends(false, Ok(2))]).await, Ok(1));
        assert_eq!(race(vec![silent(), ends(true, Err("refused")), silent(), ends(false, Ok(4))]).await, Ok(4));
        let failed = race(vec![ends(false, Err("no offer")), ends(true, Err("refused")), ends(false, Err("no manager"))]).await;
        assert_eq!(failed.unwrap_err().message, "refused");
    }
}
