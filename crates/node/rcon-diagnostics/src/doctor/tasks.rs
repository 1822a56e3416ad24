//! The diagnosis of the path from a container to a service: which tasks are examined, and the verdict on its name and VIP. Pure.

use std::{collections::BTreeSet, net::IpAddr};

use rcon_proto::v1::{self, FoundContainer, check::Outcome};

use super::party::{self, MOST_PAIRS, Pair, Party, Seat};

/// Whether a container is a task of the service `name`.
#[must_use]
pub fn is_task_of(container: &FoundContainer, name: &str) -> bool {
    party::service_of(container) == Some(name)
}

/// The paths from `client` to one task on each node. A VIP hides a broken path among those that work, so each is probed directly.
#[must_use]
pub fn paths<'a>(client: &Party<'a>, tasks: &Party<'a>) -> Vec<Pair<'a>> {
    let mut nodes = BTreeSet::new();
    let path_to =
        |seat: &Seat<'a>| party::pairs(client, &Party { name: tasks.name, is_node: false, seats: vec![*seat] }).into_iter().next();
    tasks.seats.iter().filter_map(path_to).filter(|pair| nodes.insert(pair.to.0.node)).take(MOST_PAIRS).collect()
}

/// What a client got for a service's name.
pub enum Lookup {
    /// The name did not resolve, for this reason.
    Failed(String),
    /// It resolved, and the address was pinged. A VIP passes a ping on to a serving task.
    Pinged(IpAddr, v1::ReachResponse),
}

/// The verdict on the name and the VIP of `service`.
#[must_use]
pub fn judge_lookup(client: &str, service: &str, lookup: &Lookup) -> v1::ExaminedPair {
    let check = |what: &str, outcome: Outcome, detail: String| v1::Check { what: what.to_owned(), outcome: outcome.into(), detail };
    let resolved = |address| check("name", Outcome::Ok, format!("`{service}` resolves to {address}"));
    let (code, checks) = match lookup {
        Lookup::Failed(why) => ("no-backend", vec![check("name", Outcome::Bad, why.clone())]),
        Lookup::Pinged(address, reply) if reply.error.is_empty() => {
            let detail = format!("a task answers at {address} within {} ms", reply.round_trip_us.div_ceil(1000));
            ("ok", vec![resolved(address), check("probe", Outcome::Ok, detail)])
        }
        Lookup::Pinged(address, reply) => ("no-backend", vec![resolved(address), check("probe", Outcome::Bad, reply.error.clone())]),
    };
    let (verdict, hint) = if code == "ok" {
        (format!("`{client}` reaches service `{service}`"), String::new())
    } else {
        let hint = format!("only running, healthy tasks get traffic: see `rconctl service ps {service}`, and the paths to the tasks below");
        (format!("`{client}` reaches no task through the name of service `{service}`"), hint)
    };
    let (from, to) = (client.to_owned(), format!("service {service}"));
    v1::ExaminedPair { from, to, checks, code: code.to_owned(), verdict, hint, ..Default::default() }
}
