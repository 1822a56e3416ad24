//! The rules of `apply` that not every format has. An entry is applied by the rules of the state's format, refusals included.

use rcon_proto::v1;
use rcon_types::NodeId;

use crate::State;

/// A change to what `apply` does.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Rule {
    /// Only a node that supports the state's format becomes a manager.
    ManagerFormats,
    /// Overlays have several subnets of a family, auxiliary addresses and fixed MAC addresses, and get subnets without hosts in them.
    Addressing,
    /// Nodes run tasks, and the time of a change of a node's state is recorded.
    Services,
    /// A container's name may be long, and exist on several nodes.
    Names,
    /// An assignment is also skipped for a taken host port, or too many replicas on the node.
    PlacementCheck,
    /// Tasks have secrets and configs.
    Secrets,
    /// An overlay may request its VXLAN id, and an endpoint may go without IPv6.
    NetworkOptions,
    /// Addresses follow the running tasks, tasks have their host names in DNS, and automatic ports avoid those of the cluster.
    Traffic,
    /// An unfinished update keeps its rollback target, and a new task may have an earlier template.
    SafeUpdates,
    /// A registry login belongs to one service.
    ServiceLogins,
    /// Nodes report their volumes, and slots have claims instead of pins.
    Claims,
    /// Copies have ids, and claims have generations.
    CopyIds,
    /// Nodes report the ports that tasks listen on.
    Listening,
    /// A port that a service begins to publish obeys the firewalls of the nodes.
    Firewalls,
    /// The cluster encrypts new overlays unless it is told not to.
    DefaultEncryption,
    /// The history of a slot keeps its last assigned task while that is on an outdated node.
    OutdatedHistory,
    /// Stacks have releases, and verdicts say which specification a rollback restores.
    Releases,
    /// Slots claim bound directories and changed anonymous volumes, and replicas that write to a volume share one copy.
    SlotData,
    /// A task may have a fixed address, or be the sidecar of another.
    FixedPlaces,
    /// Standbys take over by themselves, and an address floats between nodes.
    Failover,
}

impl Rule {
    /// Stored logs depend on these numbers, so they never change.
    pub(super) const fn first_format(self) -> u32 {
        match self {
            Self::ManagerFormats | Self::Addressing => 2,
            Self::Services => 3,
            Self::Names | Self::PlacementCheck | Self::Secrets => 4,
            Self::NetworkOptions | Self::Traffic | Self::SafeUpdates | Self::ServiceLogins | Self::Claims => 6,
            Self::CopyIds | Self::Listening => 7,
            Self::Firewalls
            | Self::DefaultEncryption
            | Self::OutdatedHistory
            | Self::Releases
            | Self::SlotData
            | Self::FixedPlaces
            | Self::Failover => 8,
        }
    }

    /// Whether the release of a node has the rule.
    pub(crate) fn is_known_to(self, node: &v1::Node) -> bool {
        format_of(node) >= self.first_format()
    }

    /// The newest rule that a node must know to be assigned the tasks of a template.
    pub(crate) fn needed_by(template: &v1::Template) -> Self {
        if template.task.iter().any(|task| !task.primaries().is_empty()) {
            return Self::FixedPlaces;
        }
        if template.secrets().is_empty() { Self::Services } else { Self::Secrets }
    }
}

impl State {
    /// The state's format, for output; 0 before the cluster is initialised.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.cluster().map_or(0, |cluster| cluster.feature_level)
    }

    pub(crate) fn follows(&self, rule: Rule) -> bool {
        self.feature_level() >= rule.first_format()
    }

    pub(crate) fn has_copy_ids(&self) -> bool {
        self.follows(Rule::CopyIds)
    }

    /// Whether slots claim bound directories and anonymous volumes.
    #[must_use]
    pub fn has_slot_data(&self) -> bool {
        self.follows(Rule::SlotData)
    }

    /// Whether the state can hold what failover needs.
    #[must_use]
    pub fn has_failover(&self) -> bool {
        self.follows(Rule::Failover)
    }

    /// In earlier formats, the further replicas of the service for which a copy was created get copies of their own.
    pub(crate) fn may_copy_again(&self, copy: &v1::VolumeCopy, service: &str) -> bool {
        !self.has_slot_data() && copy.creator == service
    }

    pub(crate) fn stores_copy_ids(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| Rule::CopyIds.is_known_to(node))
    }
}

pub(super) fn format_of(node: &v1::Node) -> u32 {
    node.description.as_ref().map_or(0, |description| description.feature_level)
}
