//! `rconctl node update`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_types::{Availability, Role};

use super::drain;
use crate::{
    connect::{Agent, answer},
    labels::require_labels,
    output::line,
    reference::parse_pairs,
    report::{Outcome, invalid},
};

/// Example: rconctl node update --availability drain h3
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Id or hostname
    node: String,
    /// Role: worker or manager
    #[arg(long)]
    role: Option<Role>,
    /// Availability: active, pause or drain
    #[arg(long)]
    availability: Option<Availability>,
    /// Add or update a label: KEY=VALUE (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    label_add: Vec<String>,
    /// Remove a label (repeatable)
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// New address at which the other nodes reach this one
    #[arg(long, value_name = "HOST:PORT")]
    addr: Option<String>,
    /// Make the node a relay for nodes behind NAT; while no node is chosen, the managers are
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "true|false")]
    relay: Option<bool>,
    /// With --availability drain: wait until no task runs on the node, and the replacements run; fail if a task cannot leave
    #[arg(long)]
    wait: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.wait && args.availability != Some(Availability::Drain) {
        return Err(invalid("--wait waits for a drain to finish, and needs --availability drain"));
    }
    let name = args.node.clone();
    if !args.label_rm.is_empty() {
        let node = answer(agent.control().inspect_node(v1::NodeReference { node: name.clone() })).await?.node.unwrap_or_default();
        require_labels("node", &node.labels, &args.label_rm)?;
    }
    // Before the drain begins, which may end them at once.
    let slots = if args.wait { Some(drain::slots(agent, &name).await?) } else { None };
    let update = v1::UpdateNodeRequest {
        node: args.node,
        role: args.role.map(|role| v1::Role::from(role).into()),
        availability: args.availability.map(|availability| v1::Availability::from(availability).into()),
        labels_add: parse_pairs(&args.label_add),
        labels_remove: args.label_rm,
        control_address: args.addr,
        relay: args.relay,
        ..Default::default()
    };
    answer(agent.control().update_node(update)).await?;
    let printed = line(&name)?;
    if let Some(slots) = slots {
        return Box::pin(drain::wait(agent, name, slots)).await;
    }
    if args.availability == Some(Availability::Drain) {
        drain::warn_of_staying_tasks(agent, &name).await;
    }
    Ok(printed)
}
