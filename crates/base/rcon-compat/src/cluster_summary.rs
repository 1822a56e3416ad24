//! The state of a cluster in a few lines, for `info` on a manager.

use rcon_proto::v1;
use rcon_rules::text::printable;
use serde_json::{Value, json};

/// The most nodes or services that the text names.
const NAMED: usize = 10;

/// Nodes, managers, quorum, and the services that are short of replicas.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ClusterSummary {
    nodes: usize,
    down: Vec<String>,
    /// The managers that vote.
    voters: usize,
    reachable_voters: usize,
    leader: Option<String>,
    /// `None` without a quorum: what a manager remembers of services may be outdated then.
    services: Option<Services>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Services {
    count: usize,
    /// Name, running tasks and desired tasks.
    short: Vec<(String, u64, u64)>,
}

impl ClusterSummary {
    /// Summarises the nodes, and the services if a quorum has confirmed them.
    #[must_use]
    pub fn new(nodes: &[v1::NodeView], services: Option<&[v1::ServiceView]>) -> Self {
        use v1::ManagerRank::{Leader, Reachable, Unreachable};
        let name = |view: &v1::NodeView| Some(view.node.as_ref()?.description.as_ref()?.hostname.clone());
        let is_down = |view: &&v1::NodeView| view.node.as_ref().is_some_and(|node| node.state() == v1::NodeState::Down);
        let ranked = |ranks: &[v1::ManagerRank]| nodes.iter().filter(|view| ranks.contains(&view.rank())).count();
        let mut down: Vec<String> = nodes.iter().filter(is_down).filter_map(name).collect();
        down.sort();
        Self {
            nodes: nodes.len(),
            down,
            voters: ranked(&[Leader, Reachable, Unreachable]),
            reachable_voters: ranked(&[Leader, Reachable]),
            leader: nodes.iter().find(|view| view.rank() == Leader).and_then(name).filter(|_| services.is_some()),
            services: services.map(|services| Services { count: services.len(), short: services.iter().filter_map(shortfall).collect() }),
        }
    }

    /// Lines for the section `Swarm` of `info`.
    #[must_use]
    pub fn text(&self) -> String {
        let (nodes, voters, needed) = (self.nodes, self.voters, self.voters / 2 + 1);
        let Some(services) = &self.services else {
            return format!(" Nodes: {nodes}\n Managers: {voters}\n Quorum: no ({needed} of the managers must reach each other)\n");
        };
        let down = if self.down.is_empty() { "all ready".to_owned() } else { format!("down: {}", some(&self.down)) };
        let short: Vec<String> = services.short.iter().map(|(name, running, desired)| format!("{name} {running}/{desired}")).collect();
        let short = if short.is_empty() { String::new() } else { format!(" (short of replicas: {})", some(&short)) };
        let (reachable, leader) = (self.reachable_voters, printable(self.leader.as_deref().unwrap_or("being elected")));
        [
            format!(" Nodes: {nodes} ({down})\n"),
            format!(" Managers: {voters} ({reachable} reachable, leader: {leader})\n"),
            format!(" Quorum: yes ({needed} needed)\n"),
            format!(" Services: {}{short}\n", services.count),
        ]
        .concat()
    }

    /// The same for templates and JSON.
    #[must_use]
    pub fn object(&self) -> Value {
        let short = |(name, running, desired): &(String, u64, u64)| json!({"Name": name, "Running": running, "Desired": desired});
        json!({
            "Quorum": self.services.is_some(),
            "Leader": self.leader,
            "ReachableManagers": self.services.as_ref().map(|_| self.reachable_voters),
            "NodesDown": self.down,
            "Services": self.services.as_ref().map(|services| services.count),
            "ServicesShortOfReplicas": self.services.iter().flat_map(|services| &services.short).map(short).collect::<Vec<_>>(),
        })
    }
}

fn shortfall(view: &v1::ServiceView) -> Option<(String, u64, u64)> {
    let spec = view.service.as_ref()?.spec.as_ref()?;
    let is_job = matches!(spec.mode(), v1::ServiceMode::ReplicatedJob | v1::ServiceMode::GlobalJob);
    (!is_job && view.running_tasks < view.desired_tasks).then(|| (spec.name.clone(), view.running_tasks, view.desired_tasks))
}

fn some(names: &[String]) -> String {
    printable(&rcon_types::list::abridged(names, NAMED))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(hostname: &str, rank: v1::ManagerRank, state: v1::NodeState) -> v1::NodeView {
        let description = Some(v1::NodeDescription { hostname: hostname.into(), ..Default::default() });
        v1::NodeView {
            node: Some(v1::Node { description, state: state.into(), ..Default::default() }),
            rank: rank.into(),
            ..Default::default()
        }
    }

    fn service(name: &str, mode: v1::ServiceMode, running_tasks: u64) -> v1::ServiceView {
        let spec = Some(v1::ServiceSpec { name: name.into(), mode: mode.into(), ..Default::default() });
        v1::ServiceView { service: Some(v1::Service { spec, ..Default::default() }), running_tasks, desired_tasks: 3, ..Default::default() }
    }

    #[test]
    fn a_summary_names_what_is_missing_and_claims_nothing_without_a_quorum() {
        use v1::{
            ManagerRank as Rank,
            NodeState::{Down, Ready},
            ServiceMode as Mode,
        };
        let nodes = [
            node("a", Rank::Leader, Ready),
            node("b", Rank::Reachable, Ready),
            node("c", Rank::Unreachable, Down),
            node("d", Rank::None, Ready),
        ];
        let services = [service("web", Mode::Replicated, 2), service("db", Mode::Global, 3), service("job", Mode::ReplicatedJob, 0)];
        assert_eq!(
            ClusterSummary::new(&nodes, Some(&services)).text(),
            " Nodes: 4 (down: c)\n Managers: 3 (2 reachable, leader: a)\n Quorum: yes (2 needed)\n Services: 3 (short of replicas: web 2/3)\n"
        );
        let alone = ClusterSummary::new(&nodes, None);
        assert_eq!(alone.text(), " Nodes: 4\n Managers: 3\n Quorum: no (2 of the managers must reach each other)\n");
        assert_eq!((&alone.object()["Quorum"], &alone.object()["Leader"]), (&json!(false), &Value::Null));
    }
}
