//! Commands that name a volume of this host, while their user may mean a service's volume on another node.

use rcon_engine::VolumeContent;
use rcon_membership::service_volumes::{Elsewhere, failed_lookup_warning};
use rcon_proto::{v1, volumes::local_name};
use rcon_types::{Failure, FailureKind};

use super::{Volumes, claims::missing};

impl Volumes {
    /// [`Volumes::inspect`] that says where services have a volume of this name: in a warning, or as the cause of the failure.
    pub async fn inspect_with_warning(&self, name: &str) -> Result<v1::VolumeView, Failure> {
        match self.inspect(name) {
            Ok(view) => Ok(v1::VolumeView { warnings: self.location_warnings(name).await, ..view }),
            Err(unknown) => Err(match self.services.elsewhere(name).await {
                Ok(Some(elsewhere)) => redirection(unknown, elsewhere, "inspect", name),
                _ => unknown,
            }),
        }
    }

    /// Refuses to export or clone a volume in which the data that the user means is not. Returns warnings.
    pub async fn check_source(&self, name: &str) -> Result<Vec<String>, Failure> {
        let summary = self.engine.volume_summary(&local_name(name)).await?;
        let refusal: Failure = match &summary {
            Some(summary) if matches!(summary.content, VolumeContent::Data | VolumeContent::External) => {
                return Ok(Vec::from_iter(self.services.check_source(name, &self.hostname, self.is_addressed()).await?));
            }
            Some(_) => Failure::new(FailureKind::FailedPrecondition, format!("volume `{name}` has no data on node {}", self.hostname)),
            None => rcon_engine::EngineError::UnknownVolume(name.to_owned()).into(),
        };
        match (self.services.elsewhere(name).await, summary) {
            (Ok(Some(elsewhere)), _) => Err(redirection(refusal, elsewhere, &format!("export -o {name}.tar"), name)),
            (_, None) => Err(refusal),
            (_, Some(summary)) if matches!(summary.content, VolumeContent::Lost | VolumeContent::Filling) => {
                Err(missing(name, Some(&summary)))
            }
            (Err(failure), _) if self.services.is_manager() && !self.is_addressed() => {
                let why = format!("{}, and a service may have it on another node", refusal.message);
                Err(failure.during(why).hint("try again when the cluster has a leader"))
            }
            (lookup, Some(summary)) => {
                let is_unused = summary.content == VolumeContent::Unused;
                let mut warnings = vec![if is_unused { format!("no container has written to volume `{name}`") } else { refusal.message }];
                warnings.extend(lookup.err().map(|failure| failed_lookup_warning(name, &self.hostname, &failure)));
                Ok(warnings)
            }
        }
    }

    async fn location_warnings(&self, name: &str) -> Vec<String> {
        if self.is_addressed() { Vec::new() } else { Vec::from_iter(self.services.warning(name).await) }
    }

    /// Whether the caller has named this node, as with `--node`.
    pub(super) const fn is_addressed(&self) -> bool {
        self.ledger.is_some()
    }
}

fn redirection(mut failure: Failure, elsewhere: Elsewhere, command: &str, name: &str) -> Failure {
    failure.causes.push(elsewhere.message);
    let node = rcon_rules::text::shell_word(&elsewhere.node);
    failure.hint(format!("repeat the command on node {node}, or run `rconctl volume {command} --node {node} {name}` on a manager"))
}
