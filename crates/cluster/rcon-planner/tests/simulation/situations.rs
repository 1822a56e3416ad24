//! What has to happen in a run for its invariants to mean anything.

use std::collections::BTreeSet;

pub type Seen = BTreeSet<Situation>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Situation {
    ReplicasShareVolume,
    VolumeMoved,
    ServicesShareDirectory,
    DirectoryFoundAgain,
    DirectoryAdopted,
    /// A slot has started with the anonymous volume that an earlier task changed while it ran, or as it stopped.
    ChangeFoundAgain,
    ChangeAtStopFoundAgain,
    /// A slot with an unchanged anonymous volume has started on another host.
    UnchangedVolumeLeft,
    OneShotCompleted,
    SidecarReplaced,
}

impl Situation {
    pub const ALL: [Self; 10] = [
        Self::ReplicasShareVolume,
        Self::VolumeMoved,
        Self::ServicesShareDirectory,
        Self::DirectoryFoundAgain,
        Self::DirectoryAdopted,
        Self::ChangeFoundAgain,
        Self::ChangeAtStopFoundAgain,
        Self::UnchangedVolumeLeft,
        Self::OneShotCompleted,
        Self::SidecarReplaced,
    ];
}
