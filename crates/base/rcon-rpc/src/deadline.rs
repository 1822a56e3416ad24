//! How long each request may take: the one table, used by both sides.
//!
//! A client puts the time into `grpc-timeout` unless the caller set one itself; tonic enforces that header on both ends. A
//! server adds the table's time to a request that came without. For a stream, the time is that until the response begins.

use std::time::Duration;

use tonic::codegen::http::{HeaderMap, HeaderValue};

/// The header of gRPC over HTTP/2.
pub(crate) const TIMEOUT_HEADER: &str = "grpc-timeout";

/// What reads or proposes once.
const USUAL: Duration = Duration::from_secs(10);
/// What Raft itself asks: longer than an election.
const RAFT: Duration = Duration::from_secs(2);
/// Membership of the cluster: a few proposals, and a new voter that catches up.
const MEMBERSHIP: Duration = Duration::from_secs(60);
/// A container's start or end as the engine does it.
const CONTAINER: Duration = Duration::from_secs(120);
/// Longer than the daemon waits for a registry and then for the other nodes.
const RESOLVE: Duration = Duration::from_secs(300);
/// A whole snapshot or image.
const BULK: Duration = Duration::from_secs(3600);
/// A whole volume, of terabytes perhaps. In milliseconds it has the eight digits that the header allows.
const VOLUME: Duration = Duration::from_secs(24 * 3600);

/// The time for a method (`/rcon.v1.Service/Method`); none where people wait for as long as they like.
#[must_use]
pub fn of(path: &str) -> Option<Duration> {
    match path.strip_prefix("/rcon.v1.").unwrap_or(path) {
        "Containers/Wait" | "Containers/Stop" | "Containers/Restart" => None,
        "Raft/Append" | "Raft/Vote" | "Raft/TransferLeader" | "Raft/ReadIndex" | "Raft/IdentifyMember" => Some(RAFT),
        "Raft/Snapshot" | "Images/Import" | "Images/Load" => Some(BULK),
        "Files/Write" | "Files/Commit" | "Swarm/Restore" => Some(BULK),
        "Files/StreamDiff" | "DiskUsage/StreamMeasure" | "Containers/Prune" | "Volumes/StreamPrune" => Some(BULK),
        "Backups/Store" | "Backups/Read" => Some(CONTAINER),
        "Builds/ListCache" | "Builds/PruneCache" => Some(BULK),
        "Volumes/Remove" | "NodeVolumes/Remove" | "NodeVolumes/Release" => Some(BULK),
        "Volumes/Import" | "Volumes/Copy" | "Volumes/Relocate" | "NodeVolumes/Import" => Some(VOLUME),
        "Services/ReplicateVolume" | "Services/PromoteVolume" | "Services/PromoteNodeVolumes" => Some(VOLUME),
        "Images/Replicate" | "Images/KeepCopy" | "Images/CreateIndex" | "NodePrune/Volumes" => Some(BULK),
        // They may look an image up and copy it. The write itself has a limit of its own.
        "Services/Create" | "Services/Update" => Some(BULK),
        // It may create a repository for backups.
        "Control/UpdateCluster" => Some(CONTAINER),
        "Repository/List" => Some(RESOLVE),
        path if path.starts_with("Repository/") => Some(VOLUME),
        "NodePrune/Networks" => Some(CONTAINER),
        // Whoever asks may wait until the node has the blob itself.
        "Blobs/Get" => Some(BULK),
        "Raft/JoinMembership" | "Raft/HandOver" => Some(MEMBERSHIP),
        "Swarm/Init" | "Swarm/Unlock" | "Swarm/Join" | "Swarm/Leave" | "Swarm/Recover" | "Swarm/Backup" | "CertificateAuthority/Join" => {
            Some(MEMBERSHIP)
        }
        "Control/UpdateNode" | "Control/RemoveNode" | "Control/TransferLeader" | "NodeSession/Leave" => Some(MEMBERSHIP),
        // Registries may be far away; an answer's first byte comes before the first of the image.
        "Images/LogIn" | "Images/ListTags" => Some(MEMBERSHIP),
        "Images/Resolve" | "Images/FindPlatforms" => Some(RESOLVE),
        // They wait for whoever brings content, and remove much at once.
        "Images/Remove" | "Images/StreamPrune" => Some(CONTAINER),
        // Many ways, each with its probes.
        "Doctor/Examine" | "Doctor/CheckPaths" | "Doctor/OpenProbe" | "Doctor/ProbeAddresses" => Some(CONTAINER),
        "Doctor/EncryptNetwork" => Some(RESOLVE),
        // Longer than the calls to the manager that these make, whose errors say more.
        "Swarm/ReadCluster" => Some(CONTAINER),
        "NodeVolumes/Create" | "NodeVolumes/ReportInventory" => Some(CONTAINER),
        "Services/ChangeSnapshots" | "Services/RollBackVolume" => Some(BULK),
        "NodeData/Run" | "Standby/ReceiveSnapshot" => Some(VOLUME),
        path if path.starts_with("Networks/") || path.starts_with("Throughput/") => Some(CONTAINER),
        path if path.starts_with("Containers/") || path.starts_with("Volumes/") || path.starts_with("Files/") => Some(CONTAINER),
        _ => Some(USUAL),
    }
}

/// Adds the table's time to a request without one.
pub(crate) fn add(path: &str, headers: &mut HeaderMap) {
    if headers.contains_key(TIMEOUT_HEADER) {
        return;
    }
    if let Some(value) = of(path).and_then(|time| HeaderValue::from_str(&format!("{}m", time.as_millis())).ok()) {
        headers.insert(TIMEOUT_HEADER, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_has_a_deadline_but_those_that_people_wait_for() {
        assert_eq!(of("/rcon.v1.Containers/Wait"), None);
        assert_eq!(of("/rcon.v1.Control/StreamNodes"), Some(USUAL));
        assert_eq!(of("/rcon.v1.Raft/Vote"), Some(RAFT));
        assert_eq!(of("/anything/else"), Some(USUAL));
    }

    #[test]
    fn a_deadline_of_the_caller_is_kept() {
        let mut headers = HeaderMap::new();
        headers.insert(TIMEOUT_HEADER, HeaderValue::from_static("5S"));
        add("/rcon.v1.Control/StreamNodes", &mut headers);
        assert_eq!(headers[TIMEOUT_HEADER], "5S");
        let mut headers = HeaderMap::new();
        add("/rcon.v1.Control/StreamNodes", &mut headers);
        assert_eq!(headers[TIMEOUT_HEADER], "10000m");
    }
}
