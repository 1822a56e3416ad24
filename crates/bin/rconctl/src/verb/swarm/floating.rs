//! The floating address in `rconctl swarm update` and `rconctl info`.

use std::{net::IpAddr, time::Duration};

use rcon_proto::{convert, v1};
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::{
    connect::{Agent, answer},
    report::{Report, invalid},
};

/// How long the nodes may take to report on an address, and the chosen one to take it.
const HOLDER_DEADLINE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);

/// What `--floating-address` and `--floating-address-job` ask for, if anything.
pub(super) fn update(addresses: &[String], job: Option<String>) -> Result<Option<v1::FloatingUpdate>, Report> {
    let parse = |text: &String| {
        let refusal = |_| invalid(format!("--floating-address: `{}` is not an IP address without a prefix length", text.escape_debug()));
        text.parse::<IpAddr>().map(convert::ip_bytes).map_err(refusal)
    };
    let sets_addresses = !addresses.is_empty();
    let addresses = addresses.iter().filter(|text| !text.is_empty()).map(parse).collect::<Result<_, _>>()?;
    Ok((sets_addresses || job.is_some()).then_some(v1::FloatingUpdate { sets_addresses, addresses, job }))
}

/// Waits until a node holds the address, and returns its name; `None` if there is no address. If none takes it, restores `before`.
pub(super) async fn wait_for_holder(agent: &Agent, before: v1::FloatingAddress) -> Result<Option<String>, Report> {
    let deadline = Instant::now() + HOLDER_DEADLINE;
    let why = loop {
        match answer(agent.control().get_cluster(v1::GetClusterRequest::default())).await?.floating {
            Some(status) if !status.error.is_empty() && Instant::now() >= deadline => break status.error,
            Some(status) if !status.error.is_empty() => sleep(POLL).await,
            status => return Ok(status.map(|status| status.holder)),
        }
    };
    let floating = Some(v1::FloatingUpdate { sets_addresses: true, addresses: before.addresses, job: Some(before.job) });
    let restored = agent.control().update_cluster(v1::UpdateClusterRequest { floating, ..Default::default() }).await;
    let outcome = if restored.is_ok() { "its earlier setting is restored" } else { "it stays set" };
    let failure = Failure::new(FailureKind::FailedPrecondition, format!("no node has taken the floating address, and {outcome}: {why}"));
    Err(failure.hint("it needs a ready ingress node in its subnet, or a --floating-address-job that has it routed").into())
}

/// Lines for the section `Swarm` of `info`.
pub fn text(status: &v1::FloatingStatus) -> String {
    let holder = if status.error.is_empty() { status.holder.clone() } else { format!("none ({})", status.error) };
    let lines = [("", status.addresses.join(", ")), (" Holder", holder), (" Job", status.job.clone())];
    let set = lines.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(label, value)| format!(" Floating Address{label}: {}\n", printable(&value))).collect::<Vec<_>>().concat()
}

/// `.Swarm.FloatingAddress` of `info`.
pub fn object(status: &v1::FloatingStatus) -> Value {
    json!({"Addresses": status.addresses, "Holder": status.holder, "Job": status.job, "Error": status.error})
}
