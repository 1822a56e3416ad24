//! The table RPC × caller. Data alone: a call that no row permits is refused, so a new RPC is closed until it has a row.

/// What a caller is, after its certificate and the replicated record of its node were both looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CallerClass {
    /// Root, or the group that was given the socket, on the unix socket of this host.
    LocalAdministrator,
    /// Certificate and record say manager.
    Manager,
    /// A manager's certificate of a node that was demoted and has not left Raft yet: still heard there, else a worker.
    RetiringManager,
    /// A member without a say: the certificate or the record says worker.
    Worker,
    /// A member whose certificate has expired, with the key that is on record.
    Expired,
    /// Was a member, and was removed.
    Removed,
    /// A certificate of this cluster for a node that this manager does not know (yet).
    Unknown,
    /// A certificate of this cluster whose key is not the one on record for its node.
    WrongKey,
    /// A certificate of another cluster.
    Foreign,
    /// No certificate.
    Anonymous,
}

impl CallerClass {
    /// All of them, in the order of the columns.
    pub const ALL: [Self; 10] = [
        Self::LocalAdministrator,
        Self::Manager,
        Self::RetiringManager,
        Self::Worker,
        Self::Expired,
        Self::Removed,
        Self::Unknown,
        Self::WrongKey,
        Self::Foreign,
        Self::Anonymous,
    ];
}

/// One procedure that managers serve, and who may call it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// The service of `proto/rcon/v1/`, without its package.
    pub service: &'static str,
    /// The method.
    pub method: &'static str,
    /// Who may call it; everybody else is refused.
    pub callers: &'static [CallerClass],
}

/// Those who administer the cluster.
const ADMINISTRATORS: &[CallerClass] = &[CallerClass::LocalAdministrator, CallerClass::Manager];
/// Those who belong to the cluster now.
const MEMBERS: &[CallerClass] = &[CallerClass::Manager, CallerClass::RetiringManager, CallerClass::Worker];
/// Those who make up Raft; that the Raft id is the caller's is checked beside the table, in `rcon-raft`.
const CONSENSUS: &[CallerClass] = &[CallerClass::Manager, CallerClass::RetiringManager];
/// Those who are no member now, whatever they were or are elsewhere: the token decides.
const JOINERS: &[CallerClass] = &[CallerClass::Expired, CallerClass::Removed, CallerClass::Foreign, CallerClass::Anonymous];
/// Those whose key is on record.
const RENEWERS: &[CallerClass] = &[CallerClass::Manager, CallerClass::RetiringManager, CallerClass::Worker, CallerClass::Expired];
/// Managers in full.
const MANAGERS: &[CallerClass] = &[CallerClass::Manager];

const fn rule(service: &'static str, method: &'static str, callers: &'static [CallerClass]) -> Rule {
    Rule { service, method, callers }
}

/// Reads the cluster object, without its secrets.
pub const GET_CLUSTER: Rule = rule("Control", "GetCluster", ADMINISTRATORS);
/// Shows, rotates and makes join tokens.
pub const GET_JOIN_TOKEN: Rule = rule("Control", "GetJoinToken", ADMINISTRATORS);
/// Has every node make a new key.
pub const ROTATE_KEYS: Rule = rule("Control", "RotateKeys", ADMINISTRATORS);
/// Changes settings of the cluster.
pub const UPDATE_CLUSTER: Rule = rule("Control", "UpdateCluster", ADMINISTRATORS);
/// Shows and changes the key that people hold.
pub const GET_UNLOCK_KEY: Rule = rule("Control", "GetUnlockKey", ADMINISTRATORS);
/// Gives the cluster another root.
pub const ROTATE_AUTHORITY: Rule = rule("Control", "RotateAuthority", ADMINISTRATORS);
/// Shows the cluster's root.
pub const GET_AUTHORITY: Rule = rule("Control", "GetAuthority", ADMINISTRATORS);
/// Lists the members that match filters, in batches.
pub const STREAM_NODES: Rule = rule("Control", "StreamNodes", ADMINISTRATORS);
/// Shows one member.
pub const INSPECT_NODE: Rule = rule("Control", "InspectNode", ADMINISTRATORS);
/// Changes role, availability, labels and address of a member.
pub const UPDATE_NODE: Rule = rule("Control", "UpdateNode", ADMINISTRATORS);
/// Removes a member.
pub const REMOVE_NODE: Rule = rule("Control", "RemoveNode", ADMINISTRATORS);
/// Hands the leadership over.
pub const TRANSFER_LEADER: Rule = rule("Control", "TransferLeader", ADMINISTRATORS);
/// Makes a cluster-wide network.
pub const CREATE_NETWORK: Rule = rule("Control", "CreateNetwork", ADMINISTRATORS);
/// Lists the cluster-wide networks in batches.
pub const STREAM_NETWORKS: Rule = rule("Control", "StreamNetworks", ADMINISTRATORS);
/// Shows one of them with its endpoints, in batches.
pub const STREAM_NETWORK: Rule = rule("Control", "StreamNetwork", ADMINISTRATORS);
/// Removes one that nobody uses.
pub const REMOVE_NETWORK: Rule = rule("Control", "RemoveNetwork", ADMINISTRATORS);
/// Encrypts one in place.
pub const ENCRYPT_NETWORK: Rule = rule("Control", "EncryptNetwork", ADMINISTRATORS);
/// Reads nodes, services, tasks or networks with the objects that they refer to.
pub const READ_CLUSTER: Rule = rule("Control", "ReadCluster", ADMINISTRATORS);
/// Lists the problems of the cluster, again whenever they change.
pub const WATCH_PROBLEMS: Rule = rule("Control", "WatchProblems", ADMINISTRATORS);
/// Creates a service.
pub const CREATE_SERVICE: Rule = rule("Services", "Create", ADMINISTRATORS);
/// Replaces a service's specification.
pub const UPDATE_SERVICE: Rule = rule("Services", "Update", ADMINISTRATORS);
/// Restores a service's previous specification.
pub const ROLL_BACK_SERVICE: Rule = rule("Services", "Rollback", ADMINISTRATORS);
/// Spreads a service's tasks evenly again.
pub const REBALANCE_SERVICE: Rule = rule("Services", "Rebalance", ADMINISTRATORS);
/// Streams the progress of changes, and their verdict.
pub const AWAIT_VERDICT: Rule = rule("Services", "AwaitVerdict", ADMINISTRATORS);
/// Removes a service and its tasks.
pub const REMOVE_SERVICE: Rule = rule("Services", "Remove", ADMINISTRATORS);
/// Shows one service.
pub const INSPECT_SERVICE: Rule = rule("Services", "Inspect", ADMINISTRATORS);
/// Waits until nodes enforce the allow lists of services.
pub const AWAIT_POLICY: Rule = rule("Services", "AwaitPolicy", ADMINISTRATORS);
/// Predicts which paths between nodes services lack.
pub const PREDICT_PATHS: Rule = rule("Services", "PredictPaths", ADMINISTRATORS);
/// Lists services in batches.
pub const LIST_SERVICES: Rule = rule("Services", "List", ADMINISTRATORS);
/// Lists tasks in batches.
pub const LIST_TASKS: Rule = rule("Services", "ListTasks", ADMINISTRATORS);
/// Lists routes in batches.
pub const LIST_ROUTES: Rule = rule("Services", "ListRoutes", ADMINISTRATORS);
/// Lists the recorded copies of volumes in batches.
pub const LIST_VOLUMES: Rule = rule("Services", "ListVolumes", ADMINISTRATORS);
/// Binds the slots of a volume to one node's copy.
pub const ADOPT_VOLUME: Rule = rule("Services", "AdoptVolume", ADMINISTRATORS);
/// Gives a volume a standby, or takes it away.
pub const REPLICATE_VOLUME: Rule = rule("Services", "ReplicateVolume", ADMINISTRATORS);
/// Binds the slots of a volume to its standby.
pub const PROMOTE_VOLUME: Rule = rule("Services", "PromoteVolume", ADMINISTRATORS);
/// The same for all volumes of a node, whose writers on shared storage then count as stopped.
pub const PROMOTE_NODE_VOLUMES: Rule = rule("Services", "PromoteNodeVolumes", ADMINISTRATORS);
/// Lists, takes or removes the snapshots of a volume.
pub const CHANGE_SNAPSHOTS: Rule = rule("Services", "ChangeSnapshots", ADMINISTRATORS);
/// Replaces a volume's files with a snapshot.
pub const ROLL_BACK_VOLUME: Rule = rule("Services", "RollBackVolume", ADMINISTRATORS);
/// Lets the slots of a volume start on an empty one.
pub const FORGET_VOLUME: Rule = rule("Services", "ForgetVolume", ADMINISTRATORS);
/// Stops the slots of a volume that is to be moved.
pub const BEGIN_VOLUME_MOVE: Rule = rule("Services", "BeginVolumeMove", ADMINISTRATORS);
/// Commits or cancels that move.
pub const END_VOLUME_MOVE: Rule = rule("Services", "EndVolumeMove", ADMINISTRATORS);
/// Takes the ticket of a deploy.
pub const BEGIN_DEPLOY: Rule = rule("Stacks", "Begin", ADMINISTRATORS);
/// Checks and commits a release.
pub const DEPLOY_STACK: Rule = rule("Stacks", "Deploy", ADMINISTRATORS);
/// Returns a stack to an earlier release.
pub const ROLL_BACK_STACK: Rule = rule("Stacks", "Rollback", ADMINISTRATORS);
/// Removes stacks.
pub const REMOVE_STACKS: Rule = rule("Stacks", "Remove", ADMINISTRATORS);
/// Lists the releases of a stack.
pub const STACK_HISTORY: Rule = rule("Stacks", "History", ADMINISTRATORS);
/// Creates or changes a secret or config.
pub const PUT_SECRET: Rule = rule("Secrets", "Put", ADMINISTRATORS);
/// Shows a config, or a secret without its data.
pub const INSPECT_SECRET: Rule = rule("Secrets", "Inspect", ADMINISTRATORS);
/// Lists secrets or configs in batches.
pub const LIST_SECRETS: Rule = rule("Secrets", "List", ADMINISTRATORS);
/// Removes a secret or config that no service uses.
pub const REMOVE_SECRET: Rule = rule("Secrets", "Remove", ADMINISTRATORS);
/// Stores a user's certificate.
pub const CREATE_CERTIFICATE: Rule = rule("Certificates", "Create", ADMINISTRATORS);
/// Shows a certificate without its key.
pub const INSPECT_CERTIFICATE: Rule = rule("Certificates", "Inspect", ADMINISTRATORS);
/// Lists certificates in batches.
pub const LIST_CERTIFICATES: Rule = rule("Certificates", "List", ADMINISTRATORS);
/// Has the leader order a certificate.
pub const RENEW_CERTIFICATE: Rule = rule("Certificates", "Renew", ADMINISTRATORS);
/// Removes a certificate.
pub const REMOVE_CERTIFICATE: Rule = rule("Certificates", "Remove", ADMINISTRATORS);
/// Shows the settings of alerts without their URLs.
pub const GET_ALERTS: Rule = rule("Alerts", "Get", ADMINISTRATORS);
/// Changes the settings of alerts.
pub const UPDATE_ALERTS: Rule = rule("Alerts", "Update", ADMINISTRATORS);
/// Has the leader post a test message.
pub const TEST_ALERT: Rule = rule("Alerts", "Test", ADMINISTRATORS);
/// Has the leader make off-site backups.
pub const BACK_UP: Rule = rule("Repository", "BackUp", ADMINISTRATORS);
/// Lists them.
pub const LIST_BACKUPS: Rule = rule("Repository", "List", ADMINISTRATORS);
/// Has the leader check their repository.
pub const CHECK_REPOSITORY: Rule = rule("Repository", "Check", ADMINISTRATORS);
/// Restores volumes from it.
pub const RESTORE_VOLUMES: Rule = rule("Repository", "Restore", ADMINISTRATORS);
/// A node's beats and assignments.
pub const SESSION: Rule = rule("NodeSession", "Session", MEMBERS);
/// Leases an endpoint for the calling node.
pub const ATTACH: Rule = rule("NodeSession", "Attach", MEMBERS);
/// Gives endpoints of the calling node back.
pub const DETACH: Rule = rule("NodeSession", "Detach", MEMBERS);
/// Removes the calling node.
pub const LEAVE: Rule = rule("NodeSession", "Leave", MEMBERS);
/// Describes a network to a member.
pub const FIND_NETWORK: Rule = rule("NodeSession", "FindNetwork", MEMBERS);
/// The overlays that overlap with the LAN of the calling node.
pub const FIND_OVERLAPS: Rule = rule("NodeSession", "FindOverlaps", MEMBERS);
/// Names the members to a member, in batches.
pub const STREAM_MEMBERS: Rule = rule("NodeSession", "StreamMembers", MEMBERS);
/// The registry login for a task of the calling node.
pub const GET_REGISTRY_LOGIN: Rule = rule("NodeSession", "GetRegistryLogin", MEMBERS);
/// A secret or config for a task of the calling node.
pub const GET_SECRET: Rule = rule("NodeSession", "GetSecret", MEMBERS);
/// The keys of certificates, for an ingress node.
pub const GET_CERTIFICATES: Rule = rule("NodeSession", "GetCertificates", MEMBERS);
/// The handler also checks that a task of the node has the grant.
pub const STORE_CERTIFICATE: Rule = rule("NodeSession", "StoreCertificate", MEMBERS);
/// A redacted [`READ_CLUSTER`], for a node with a task that binds the read-only API socket.
pub const READ_CLUSTER_AS_NODE: Rule = rule("NodeSession", "ReadCluster", MEMBERS);
/// Stores which volumes the calling node has.
pub const REPORT_VOLUMES: Rule = rule("NodeSession", "ReportVolumes", MEMBERS);
/// Reports the caller's images of volumes, and returns its orders.
pub const SYNC_REPLICAS: Rule = rule("NodeSession", "SyncReplicas", MEMBERS);
/// Says which of the calling node's volumes services need.
pub const FIND_NEEDED_VOLUMES: Rule = rule("NodeSession", "FindNeededVolumes", MEMBERS);
/// Says which of the caller's images services need.
pub const FIND_NEEDED_IMAGES: Rule = rule("NodeSession", "FindNeededImages", MEMBERS);
/// Lists the pinned images of all services.
pub const LIST_SERVICE_IMAGES: Rule = rule("NodeSession", "ListServiceImages", MANAGERS);
/// What a manager hears, to the leader.
pub const REPORT_SESSIONS: Rule = rule("SessionReports", "Report", CONSENSUS);
/// What all managers hear, from the leader.
pub const COLLECT_SESSIONS: Rule = rule("SessionReports", "Collect", MANAGERS);
/// The task statuses that a manager has in memory.
pub const COLLECT_TASKS: Rule = rule("SessionReports", "CollectTasks", MANAGERS);
/// Whether a manager can connect to a node that is to be one.
pub const PROBE_NODE: Rule = rule("SessionReports", "ProbeNode", MANAGERS);
/// Passes nodes' reports of their images to the leader, or asks for them.
pub const SHARE_REPLICAS: Rule = rule("SessionReports", "ShareReplicas", MANAGERS);
/// Makes the caller a member.
pub const JOIN: Rule = rule("CertificateAuthority", "Join", JOINERS);
/// A new certificate for a member.
pub const RENEW: Rule = rule("CertificateAuthority", "Renew", RENEWERS);
/// What the cluster has a member down for.
pub const STANDING: Rule = rule("CertificateAuthority", "Standing", MEMBERS);

/// Every procedure of the services that managers serve.
pub const TABLE: &[Rule] = &[
    GET_CLUSTER,
    UPDATE_CLUSTER,
    GET_JOIN_TOKEN,
    ROTATE_KEYS,
    GET_UNLOCK_KEY,
    ROTATE_AUTHORITY,
    GET_AUTHORITY,
    STREAM_NODES,
    INSPECT_NODE,
    UPDATE_NODE,
    REMOVE_NODE,
    TRANSFER_LEADER,
    CREATE_NETWORK,
    STREAM_NETWORKS,
    STREAM_NETWORK,
    REMOVE_NETWORK,
    ENCRYPT_NETWORK,
    READ_CLUSTER,
    WATCH_PROBLEMS,
    CREATE_SERVICE,
    UPDATE_SERVICE,
    ROLL_BACK_SERVICE,
    REBALANCE_SERVICE,
    AWAIT_VERDICT,
    REMOVE_SERVICE,
    INSPECT_SERVICE,
    AWAIT_POLICY,
    PREDICT_PATHS,
    LIST_SERVICES,
    LIST_TASKS,
    LIST_ROUTES,
    LIST_VOLUMES,
    ADOPT_VOLUME,
    REPLICATE_VOLUME,
    PROMOTE_VOLUME,
    PROMOTE_NODE_VOLUMES,
    CHANGE_SNAPSHOTS,
    ROLL_BACK_VOLUME,
    FORGET_VOLUME,
    BEGIN_VOLUME_MOVE,
    END_VOLUME_MOVE,
    BEGIN_DEPLOY,
    DEPLOY_STACK,
    ROLL_BACK_STACK,
    REMOVE_STACKS,
    STACK_HISTORY,
    PUT_SECRET,
    INSPECT_SECRET,
    LIST_SECRETS,
    REMOVE_SECRET,
    CREATE_CERTIFICATE,
    INSPECT_CERTIFICATE,
    LIST_CERTIFICATES,
    RENEW_CERTIFICATE,
    REMOVE_CERTIFICATE,
    GET_ALERTS,
    UPDATE_ALERTS,
    TEST_ALERT,
    BACK_UP,
    LIST_BACKUPS,
    CHECK_REPOSITORY,
    RESTORE_VOLUMES,
    SESSION,
    ATTACH,
    DETACH,
    LEAVE,
    FIND_NETWORK,
    FIND_OVERLAPS,
    STREAM_MEMBERS,
    GET_REGISTRY_LOGIN,
    GET_SECRET,
    GET_CERTIFICATES,
    STORE_CERTIFICATE,
    READ_CLUSTER_AS_NODE,
    REPORT_VOLUMES,
    SYNC_REPLICAS,
    FIND_NEEDED_VOLUMES,
    FIND_NEEDED_IMAGES,
    LIST_SERVICE_IMAGES,
    REPORT_SESSIONS,
    COLLECT_SESSIONS,
    COLLECT_TASKS,
    PROBE_NODE,
    SHARE_REPLICAS,
    JOIN,
    RENEW,
    STANDING,
    rule("Raft", "Append", CONSENSUS),
    rule("Raft", "Vote", CONSENSUS),
    rule("Raft", "Snapshot", CONSENSUS),
    rule("Raft", "TransferLeader", CONSENSUS),
    rule("Raft", "Propose", CONSENSUS),
    rule("Raft", "ReadIndex", CONSENSUS),
    rule("Raft", "JoinMembership", MANAGERS),
    rule("Raft", "HandOver", MANAGERS),
    rule("Raft", "IdentifyMember", CONSENSUS),
];

/// The row of a procedure, by the names of its service and method.
#[must_use]
pub fn rule_of(service: &str, method: &str) -> Option<&'static Rule> {
    TABLE.iter().find(|rule| rule.service == service && rule.method == method)
}
