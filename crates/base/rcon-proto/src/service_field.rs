//! The field of a service's specification that a flag of `rconctl service create` sets.

use rcon_types::failure::untyped;

use crate::v1::ServiceField;

impl ServiceField {
    /// The field whose flag an older manager's refusal names first. Quoted values, which are the user's text, are not searched.
    #[must_use]
    pub fn named_in(message: &str) -> Self {
        untyped::flag_candidates(message).find_map(Self::of_flag).unwrap_or_default()
    }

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_whole_flag_outside_quotes_names_the_field() {
        for (message, field) in [
            ("--replicas-max-per-node: a global service has one task on each node", ServiceField::MaxReplicasPerNode),
            ("--route: routes need port 80/tcp", ServiceField::Routes),
            ("invalid --constraint `a`: it has no operator", ServiceField::Constraints),
            ("port 80/tcp is in use by service `web`", ServiceField::Ports),
            ("--mode: this version does not support that value", ServiceField::Unspecified),
            ("invalid command `sh --image`", ServiceField::Unspecified),
        ] {
            assert_eq!(ServiceField::named_in(message), field, "{message}");
        }
    }
}
