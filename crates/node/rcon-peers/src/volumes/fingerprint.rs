//! Detects changes to an original that its generation does not count: those by processes of its host.

use rcon_membership::members::Member;
use rcon_proto::v1;
use rcon_rpc::status_to_failure;
use rcon_types::{Failure, FailureKind};

use super::ClusterVolumes;

impl ClusterVolumes {
    /// The fingerprint of a volume's files. Its node checks it again as part of the removal.
    pub(super) async fn fingerprint(&self, node: &Member, name: &str) -> Result<u64, Failure> {
        let request = v1::FingerprintVolumeRequest { volume: name.to_owned(), expected: None };
        Ok(self.client(node)?.fingerprint(request).await.map_err(status_to_failure)?.into_inner().fingerprint)
    }

    /// Fails if an original has changed since it was copied.
    pub(super) async fn check_original(&self, node: &Member, name: &str, fingerprint: u64) -> Result<(), Failure> {
        let request = v1::FingerprintVolumeRequest { volume: name.to_owned(), expected: Some(fingerprint) };
        self.client(node)?.fingerprint(request).await.map(drop).map_err(status_to_failure)
    }
}

pub(super) fn written_to(name: &str, node: &Member, evidence: &str) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, evidence)
        .during(format!("volume `{name}` has been written to in the meantime"))
        .hint(format!("stop whatever writes to it on node `{}`, and run the same command again", node.hostname))
}

/// For a move that fails after it has dealt with an original. Repeating the command would not repeat these warnings.
pub(super) fn with_warnings(mut failure: Failure, warnings: &[String]) -> Failure {
    warnings.iter().for_each(|warning| failure.message.extend(["; ", warning]));
    failure
}
