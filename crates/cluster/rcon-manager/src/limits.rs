//! The numbers of this crate: deadlines, sizes and counts. Everything that waits, grows or repeats has its bound here.

use std::time::Duration;

/// How often a manager reports its sessions to the leader, and the shortest heartbeat interval. The next four limits are for that
/// interval, and grow with it (`rcon_proto::heartbeat`).
pub const BEAT: Duration = Duration::from_secs(1);
/// Three missed beats: a node that nobody heard for so long is DOWN.
pub const SILENCE: Duration = Duration::from_secs(3);
/// What a node gets on top of [`SILENCE`] when its manager fell silent too: that is noticed after three beats, then another is dialled.
pub const RECONNECT_GRACE: Duration = Duration::from_secs(5);
/// How long a new leader declares nobody DOWN: until all managers have reported, and nodes of a lost manager have found another.
pub const TAKEOVER_GRACE: Duration = Duration::from_secs(6);
/// A manager that cannot report to a leader for so long gives its sessions up, so that the nodes find a manager that can.
pub const ISOLATION: Duration = Duration::from_secs(5);

/// A session is flushed at most once in this time on average, but at once after idleness.
pub const FLUSH_INTERVAL: Duration = Duration::from_millis(10);
/// Further flushes that need not wait after idleness: a container that is replaced is two changes in quick succession.
pub const FLUSH_BURST: u32 = 2;
/// Messages that wait for a slow receiver; further changes coalesce in the session, which holds one set alone.
pub const SESSION_QUEUE: usize = 2;
/// The first message of a session must come within this time.
pub const HELLO_DEADLINE: Duration = Duration::from_secs(5);
/// The most that a running node's last heartbeat seems to be old: an interval of a second and that of the report to the leader, with a margin.
pub const DUPLICATE_SILENCE: Duration = Duration::from_millis(2_200);
/// How often a manager looks for further heartbeats of a node whose hello came from another address.
pub const DUPLICATE_POLL: Duration = Duration::from_millis(100);
/// How long `node ls` shows why a session was refused.
pub const REFUSAL_SHOWN: Duration = Duration::from_secs(60);
/// The least time between two new epochs that nodes cause by being ahead of the managers.
pub const EPOCH_PAUSE: Duration = Duration::from_secs(30);
/// A node that claims to be more epochs ahead than this is not believed.
pub const EPOCH_LEAD: u64 = 1_000;
/// Sessions that one manager serves.
pub const SESSIONS: usize = 20_000;

/// From this many nodes on a cluster is large: changes, confirmations and whole sets may be delayed to save work.
pub const FANOUT_NODES: usize = 256;
/// There, a change that concerns this many sessions of one manager is sent in a round.
pub const ROUND_SESSIONS: usize = 64;
/// How long a round waits after its first change: a task's failure and the assignment of its replacement come in quick succession.
pub const ROUND_DELAY: Duration = Duration::from_millis(50);
/// The least time between two rounds, and what that grows to with the number of changed objects.
pub const ROUND_INTERVAL: (Duration, Duration) = (Duration::from_millis(300), Duration::from_millis(1_500));
/// What each changed object counts towards that time.
pub const ROUND_INTERVAL_PER_OBJECT: Duration = Duration::from_millis(2);
/// Sessions of a round that are woken together. Raft's messages are handled in between.
pub const ROUND_BATCH: usize = 16;
/// The shortest computation of a whole set after which the next one waits, and the longest that it waits.
pub const THROTTLED_WORK: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(200));
/// A delta whose parts have this many bytes is large.
pub const LARGE_DELTA_BYTES: usize = 32 << 10;
/// A round pauses this many times as long as its large deltas took to make. Without that, a mass deploy starves Raft and the heartbeats.
pub const ROUND_PAUSE_FACTOR: u32 = 4;
/// The longest such pause after one batch of sessions.
pub const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// Sessions that need not wait for one round, because their node's own objects have changed.
pub const AHEAD_OF_ROUND: usize = 16;
/// A node's own changed objects that are remembered for its session. Beyond that, its whole sets are compared.
pub const OWN_KEYS: usize = 1_024;
/// Changed shared objects that are remembered. For a session that is further behind, the whole sets are compared.
pub const HISTORY_OBJECTS: usize = 131_072;
/// The same in batches of applied entries.
pub const HISTORY_STEPS: usize = 4_096;
/// The same in a small cluster, where no session waits for a round.
pub const SMALL_HISTORY_STEPS: usize = 128;

/// How often a read-check-propose is tried when somebody else's change came in between.
pub const CONFLICT_RETRIES: usize = 5;
/// How long whoever changes the cluster's settings waits for the nodes: two beats, which say what a node follows, and time to act.
pub const FOLLOWED: Duration = Duration::from_secs(4);
/// How often the nodes are looked at meanwhile.
pub const FOLLOWED_LOOK: Duration = Duration::from_millis(100);
/// How long a possible holder of the floating address may take to answer a probe.
pub const SUCCESSOR_PROBE: Duration = Duration::from_millis(300);
/// The most of them that are probed for one move.
pub const SUCCESSORS_PROBED: usize = 32;
/// A quorum that takes longer to confirm a read was interrupted.
pub const PROMPT_READ: Duration = Duration::from_millis(400);
/// Deadline of a request between managers.
pub const PEER_DEADLINE: Duration = Duration::from_secs(2);

/// Operations in one transaction of the leader's; the state machine takes 1,000, and 1 MiB.
pub const OPS_PER_TXN: usize = 500;
/// The pause after the leader could not write the states of nodes.
pub const LIVENESS_TICK: Duration = Duration::from_millis(250);
/// How often the leader looks whether Raft's membership is as it should be.
pub const MEMBERSHIP_TICK: Duration = Duration::from_millis(200);
/// The same while all managers vote and nothing is written.
pub const MEMBERSHIP_IDLE: Duration = Duration::from_secs(2);
/// The least time between two checks whether the cluster can migrate its state, or drop an old root.
pub const CLUSTER_TICK: Duration = Duration::from_millis(200);
/// How often the leader removes expired tokens.
pub const TOKENS_TICK: Duration = Duration::from_secs(60);
/// Voters beyond this number cost writes and add no safety that people want.
pub const MAX_VOTERS: usize = 7;

/// Failed joins that one address may have in [`JOIN_FAILURE_WINDOW`].
pub const JOIN_FAILURES: u32 = 10;
/// Failed joins from all addresses in that window, also those that no longer fit into the table.
pub const JOIN_FAILURES_TOTAL: u32 = 1_000;
/// The window of both counters.
pub const JOIN_FAILURE_WINDOW: Duration = Duration::from_secs(60);
/// Addresses whose failures are remembered apart.
pub const JOIN_FAILURE_ADDRESSES: usize = 4_096;

/// Join tokens with limits that may be outstanding.
pub const LIMITED_TOKENS: usize = 1_000;
/// Longest life of a join token: ten years.
pub const TOKEN_LIFE_S: u64 = 10 * 366 * 86_400;

/// Longest life of a node's certificate: ten years.
pub const CERTIFICATE_LIFE_S: u64 = 87_600 * 3600;
/// What is left of a manager's certificate when it may renew it without a quorum.
pub const NEARLY_OVER: Duration = Duration::from_secs(600);

/// The smallest MTU of a network: what IPv6 needs (RFC 8200 §5).
pub const MTU_MIN: u32 = rcon_state::limits::MIN_MTU;
/// The largest one, which leaves room for the overheads in an IP packet; what hosts take.
pub const MTU_MAX: u32 = rcon_types::Mtu::LARGEST.0;
/// The underlay's MTU where no node has told its own: Ethernet's.
pub const UNDERLAY_MTU_DEFAULT: u32 = 1500;
/// Things that one warning names; the rest would not be read.
pub const NAMED_IN_WARNING: usize = 3;
/// The least time between two reports of sessions to the leader: sessions that begin together are reported together.
pub const REPORT_PAUSE: Duration = Duration::from_millis(20);
/// A manager with more sessions than this reports only those that changed.
pub const FULL_REPORT_SESSIONS: usize = 256;
/// A loop of the leader that reads all nodes pauses this long for each of them, which keeps it below 1 % of a core.
pub const SCAN_PAUSE_PER_NODE: Duration = Duration::from_micros(100);
/// How long `volume adopt` waits for a node to report the files of a volume: one scan, and the time to send it.
pub const VOLUME_REPORT_DEADLINE: Duration = rcon_proto::volumes::SCAN_INTERVAL.saturating_add(Duration::from_secs(5));

/// How long a removal waits until the leader has taken the node out of Raft.
pub const RETIREMENT_DEADLINE: Duration = Duration::from_secs(30);

/// A batch of operations ends when it has this many bytes; with one more operation it still fits into a transaction.
pub const BYTES_PER_TXN: usize = 512 << 10;
/// The largest specification of a service, in bytes.
pub const SPEC_BYTES: usize = 256 << 10;
/// The most replicas of a service, or completions of a job.
pub const MAX_REPLICAS: u64 = 100_000;
/// The most networks of a service.
pub const SERVICE_NETWORKS: usize = 16;
/// The largest status of a task, in bytes.
pub const STATUS_BYTES: usize = 64 << 10;
/// How often a manager forgets the statuses in its memory that the state has overtaken.
pub const STATUS_SWEEP: Duration = Duration::from_secs(10);
/// How long a list of tasks waits for the statuses in other managers' memory.
pub const STATUS_COLLECTION: Duration = Duration::from_millis(300);
/// How long a session waits until the statuses in its hello are stored.
pub const HELLO_REPORTS: Duration = Duration::from_secs(2);
/// How often it looks.
pub const HELLO_REPORTS_POLL: Duration = Duration::from_millis(50);
/// The most nodes that an entry of the routing mesh sends one service's clients to.
pub const MESH_BACKENDS: usize = rcon_state::limits::MESH_BACKENDS;
/// The longest that a withdrawn task waits for nodes to confirm that they send it no new connections.
pub const WITHDRAWAL: Duration = Duration::from_secs(2);
/// The pause after the leader could not propose for services.
pub const PLANNER_RETRY: Duration = Duration::from_millis(200);
/// The least time from a plan without operations to the next one. Most writes do not concern the planner, and each plan wakes a thread.
pub const PLANNER_PAUSE: Duration = Duration::from_millis(5);
/// The longest that the planner sleeps. Its wake-up times are by the wall clock, which may be set meanwhile.
pub const PLANNER_SLEEP: Duration = Duration::from_secs(10);
/// The most finished tasks that a slot may be asked to keep.
pub const MAX_TASK_HISTORY: u32 = 1_000;
/// The most secrets and configs of a service.
pub const SERVICE_SECRETS: usize = 256;
/// The images of one request that are looked up or copied at a time.
pub const IMAGE_LOOKUPS: usize = 32;
/// How long all lookups of one request may take.
pub const IMAGE_LOOKUPS_DEADLINE: Duration = Duration::from_secs(300);
/// How long the nodes are asked whether a new image was loaded on one of them. After that, the managers copy it in the background.
pub const LOADED_IMAGE_SEARCH: Duration = Duration::from_secs(3);
/// The most services that one call waits for.
pub const VALIDATED_OBJECTS: usize = 1_000;

/// The most services, networks, secrets with configs, and logins of a deploy.
pub const STACK_OBJECTS: usize = 1_000;
/// The most bytes of the names of a deploy's variables.
pub const VARIABLE_BYTES: usize = 256 << 10;
/// The most stacks in one removal.
pub const REMOVED_STACKS: usize = 256;
/// How often a removal checks whether the tasks have stopped.
pub const REMOVAL_POLL: Duration = Duration::from_millis(20);
/// Updates of a deploy that wait for a slow client.
pub const DEPLOY_QUEUE: usize = 4;
/// How often a deploy tells its client that it goes on.
pub const DEPLOY_HEARTBEAT: Duration = Duration::from_secs(4);
/// The most services that are refused for conflicts with others. Each costs another check of the whole release.
pub const CHECK_ROUNDS: usize = 16;
/// How often a release is planned again because another change came in between.
pub const RELEASE_RETRIES: usize = 20;
/// A release is planned again if its preparation took longer than this.
pub const STALE_PLAN: Duration = Duration::from_millis(250);
/// The longest that a release waits for a run that no verdict limits: that of a scheduled job, or of one that has completed before.
pub const JOB_RUN_WAIT: Duration = Duration::from_secs(3600);
/// The longest that a release waits for the retry of a job that has failed. One in a crash loop ends sooner.
pub const JOB_RETRY_WAIT: Duration = Duration::from_secs(30);

/// The most orders and other jobs for certificates that the leader runs at one time.
pub const CERTIFICATE_JOBS: usize = 32;
/// The least time between two plans of those jobs.
pub const CERTIFICATE_PLAN_PAUSE: Duration = Duration::from_millis(50);
/// The first pause after an attempt at a certificate that cost the CA nothing; it doubles up to the second.
pub const CERTIFICATE_PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(60));
/// How many failed self-checks of a name are not reported, because the proxies may still be starting.
pub const QUIET_SELF_CHECKS: u32 = 3;
/// The longest that an order waits for the ingress nodes to apply its challenge.
pub const CHALLENGE_APPLIED: Duration = Duration::from_secs(5);

/// The nodes that store each automatic backup, including the leader.
pub const BACKUP_COPIES: usize = 3;
/// From a change to its backup, so that one backup covers a whole deploy.
pub const BACKUP_DELAY_MS: u64 = 15_000;
/// Added for each node, because recording a backup wakes every session.
pub const BACKUP_DELAY_PER_NODE_MS: u64 = 100;
/// The pause after a backup that failed or has too few copies.
pub const BACKUP_RETRY_MS: u64 = 60_000;
/// The longest error of a backup that is recorded; nodes supply parts of it.
pub const BACKUP_ERROR_CHARS: usize = 1024;

/// How long a node's request for the orders of its images waits for them to change.
pub const REPLICA_POLL: Duration = Duration::from_secs(2);
/// The least time between two decisions about standbys.
pub const REPLICA_PAUSE: Duration = Duration::from_millis(25);
/// How long a new leader waits for the standbys' reports before it answers without them.
pub const REPLICA_WARM_UP: Duration = Duration::from_secs(5);
/// The deadline for asking the leader for those reports.
pub const REPLICA_SHARE_DEADLINE: Duration = Duration::from_secs(6);
/// How often a command checks whether a conversion or a promotion has finished.
pub const REPLICA_COMMAND_POLL: Duration = Duration::from_millis(100);
/// How long a rollback waits for the standby to have it.
pub const ROLLBACK_STANDBY_WAIT: Duration = Duration::from_secs(30);
/// How long a host that an operator says is off may still count as up.
pub const HOST_OFF_PATIENCE: Duration = Duration::from_secs(20);
/// How long such a command waits for a leader.
pub const REPLICA_OUTAGE: Duration = Duration::from_secs(30);
