//! The flags that say how a container is looked after.

use clap::Args;
use rcon_proto::v1::{self, restart_policy::Kind};

use super::{health_flags::HealthFlags, log_flags::LogFlags};
use crate::report::{Report, invalid};

/// What happens to the container when nobody looks.
#[derive(Debug, Args)]
pub struct LifeFlags {
    /// Run an init process as PID 1, which reaps zombies and forwards signals
    #[arg(long)]
    init: bool,
    /// Restart policy: no, on-failure[:TIMES], always, or unless-stopped
    #[arg(long, value_name = "POLICY", default_value = "no")]
    restart: String,
    #[command(flatten)]
    health: HealthFlags,
    #[command(flatten)]
    log: LogFlags,
}

impl LifeFlags {
    /// Adds what was asked for.
    pub fn apply(self, request: &mut v1::CreateContainerRequest) -> Result<(), Report> {
        request.init = self.init;
        request.restart = Some(restart_policy(&self.restart)?);
        request.health = Some(self.health.check()?);
        request.log = Some(self.log.settings()?);
        Ok(())
    }
}

/// `no`, `on-failure[:TIMES]`, `always` or `unless-stopped`.
pub fn restart_policy(text: &str) -> Result<v1::RestartPolicy, Report> {
    let (name, times) = text.split_once(':').map_or((text, None), |(name, times)| (name, Some(times)));
    let kind = match name {
        "no" | "" => Kind::No,
        "on-failure" => Kind::OnFailure,
        "always" => Kind::Always,
        "unless-stopped" => Kind::UnlessStopped,
        _ => return Err(invalid(format!("--restart: invalid policy `{text}`: expected no, on-failure[:TIMES], always or unless-stopped"))),
    };
    let most = match times {
        None => 0,
        Some(times) if kind == Kind::OnFailure => {
            times.parse().map_err(|_| invalid(format!("--restart: `{times}` is not a valid retry count")))?
        }
        Some(_) => return Err(invalid(format!("--restart: only on-failure takes a retry count, not {name}"))),
    };
    Ok(v1::RestartPolicy { kind: kind.into(), most })
}

#[cfg(test)]
mod tests {
    use rcon_compat::container::host_config::restart_policy_object;
    use serde_json::json;

    use super::*;

    #[test]
    fn restart_policies_are_written_as_in_docker() {
        for text in ["no", "always", "unless-stopped", "on-failure"] {
            assert_eq!(restart_policy_object(Some(restart_policy(text).unwrap())), json!({"Name": text, "MaximumRetryCount": 0}));
        }
        assert_eq!(restart_policy("on-failure:5").unwrap().most, 5);
        for text in ["sometimes", "always:3", "on-failure:x", "on-failure:-1"] {
            assert!(restart_policy(text).is_err(), "{text}");
        }
    }
}
