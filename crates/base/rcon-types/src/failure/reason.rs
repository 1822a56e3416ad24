//! The failures that a caller tells apart within one kind.

use serde::{Deserialize, Serialize};

/// Why an operation failed, or a task is pending. The variants' names are on the wire, so they never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// Another container or the gateway has the requested IP or MAC address of a local network.
    AddressInUse,
    /// A container or a service publishes the host port.
    PortAllocated,
    /// Another process has bound the host port.
    PortInUse,
    /// The host port cannot be bound for another reason, such as an address that the host lacks.
    PortUnusable,
    /// A linked container is not running.
    LinkNotRunning,
    /// The container whose PID or IPC namespace is to be joined is not running.
    NamespaceOwnerNotRunning,
    /// A volume has nothing at the subpath of a mount.
    MissingSubpath,
    /// The runtime refused a mount's target or a sysctl.
    InvalidRuntimeSetting,
    /// The kernel does not know the format of the program.
    ExecFormat,
    /// A volume or log driver is not installed.
    UnknownDriver,
    /// A subnet overlaps with another subnet, a route or a pool.
    SubnetOverlap,
    /// The cluster's address pools have no free subnet.
    PoolsExhausted,
    /// The join token has expired.
    TokenExpired,
    /// The scheduler finds no node for the task.
    NoSuitableNode,
    /// A node does not satisfy the task's constraints.
    Constraints,
    /// A node lacks the CPUs, memory or devices that the task reserves.
    InsufficientResources,
    /// A node has as many tasks of the service as it may.
    MaxReplicasPerNode,
    /// A node is down, paused or drained.
    NodeUnavailable,
    /// A service in `depends_on` has not met its condition.
    Dependency,
}

impl Reason {
    /// The name on the wire, such as `port_in_use`.
    #[must_use]
    pub fn name(self) -> String {
        serde_json::json!(self).as_str().unwrap_or_default().to_owned()
    }

    /// The reason with this name; none if it is empty, or from a newer release.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        serde_json::from_value(name.into()).ok()
    }
}
