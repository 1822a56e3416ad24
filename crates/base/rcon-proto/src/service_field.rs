//! The field of a service's specification that a flag of `rconctl service create` sets.

use crate::v1::ServiceField;

impl ServiceField {
    /// The field that a flag sets, such as the `field` of a failure.
    #[must_use]
    pub fn of_flag(flag: &str) -> Option<Self> {
        Some(match flag {
            "--replicas" => Self::Replicas,
            "--max-concurrent" => Self::MaxConcurrent,
            "--schedule" => Self::Schedule,
            "--constraint" => Self::Constraints,
            "--placement-pref" => Self::Spread,
            "--replicas-max-per-node" => Self::MaxReplicasPerNode,
            "depends_on" => Self::DependsOn,
            "--network" => Self::Networks,
            "--publish" => Self::Ports,
            "--route" => Self::Routes,
            "--allow-from" => Self::AllowFrom,
            "--allow-to" => Self::AllowTo,
            "--secret" => Self::Secrets,
            "--config" => Self::Configs,
            "--image" => Self::Image,
            "--workdir" => Self::Workdir,
            "--hostname" => Self::Hostname,
            "--stop-signal" => Self::StopSignal,
            "--log-driver" | "--log-opt" => Self::Log,
            "--cap-add" => Self::CapAdd,
            "--cap-drop" => Self::CapDrop,
            "--device" => Self::Devices,
            "--ulimit" => Self::Ulimits,
            "--sysctl" => Self::Sysctls,
            _ if flag.starts_with("--update-") => Self::Update,
            _ if flag.starts_with("--rollback-") => Self::Rollback,
            _ if flag.starts_with("--restart-") => Self::Restart,
            _ => return None,
        })
    }
}
