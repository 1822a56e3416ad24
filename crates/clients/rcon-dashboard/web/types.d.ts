// What the server sends. `src/model/` defines these types and documents their fields.

interface Message {
  text: string;
  hint: string;
}

interface Cluster {
  status: "connecting" | "disconnected" | "standalone" | "locked" | "worker" | "manager";
  host: { name: string; version: string; managers: string[]; error: string };
  error: Message | null;
  nodes: ClusterNode[];
  services: Service[];
  tasks: Task[];
  networks: Network[];
  routes: Route[];
  certificates: Certificate[];
}

interface ClusterNode {
  id: string;
  name: string;
  rank: "worker" | "leader" | "reachable" | "unreachable" | "learner";
  down: boolean;
  sinceMs: number;
  availability: string;
  address: string;
  version: string;
  cpus: number;
  memoryBytes: number;
  labels: Record<string, string>;
}

interface Service {
  id: string;
  name: string;
  state: State;
  mode: string;
  job: boolean;
  image: string;
  ports: string;
  networks: string[];
  constraints: string[];
  labels: Record<string, string>;
  desired: number;
  running: number;
  upToDate: number;
  completed: number;
  completions: number;
  updatedMs: number;
  update: { state: string; message: string; startedMs: number } | null;
  meshPorts: number[];
  settings: {
    command: string[];
    mounts: { kind: string; source: string; target: string; readOnly: boolean }[];
    limits: Resources;
    reservations: Resources;
    healthCheck: string[];
    healthCheckDisabled: boolean;
    restartCondition: string;
  };
  schedule: { expression: string; lastRunMs: number; nextRunMs: number | null } | null;
  placement: { unmetConstraints: string[] };
}

interface Resources {
  nanoCpus: number;
  memoryBytes: number;
}

interface Task {
  id: string;
  service: string;
  name: string;
  node: string;
  container: string;
  image: string;
  state: string;
  sinceMs: number;
  finished: boolean;
  stopping: boolean;
  current: boolean;
  hasLog: boolean;
  createdMs: number;
  exitCode: number | null;
  restarts: number;
  volumes: string[];
  error: string;
  hint: string;
}

interface Network {
  id: string;
  name: string;
  encrypted: boolean;
  subnets: string[];
}

interface Route {
  options: string;
  location: string;
  state: "serving" | "pending" | "degraded" | "failing";
  tls: boolean;
  service: string;
  port: number;
  tasks: number;
  certificate: string;
  expiresMs: number;
  problem: string;
  hint: string;
}

interface Certificate {
  name: string;
  source: "acme" | "user";
  state: "pending" | "valid" | "failed" | "expired";
  hosts: string[];
  issuer: string;
  expiresMs: number;
  routed: boolean;
  problem: string;
  hint: string;
}

interface Problem {
  severity: "error" | "warning";
  kind: "quorum" | "node" | "path" | "tasks" | "pending" | "update" | "route" | "container" | "standby" | "backup" | "alert";
  nodes: string[];
  service: string | null;
  affectedServices: string[];
  container: string | null;
  title: string;
  detail: string;
  lastLine: string;
  remedy: string;
}

interface Usage {
  nodes: Record<
    string,
    { cpu: number | null; memory: number | null; disk: number | null; diskFreeBytes: number | null; error: string } | undefined
  >;
  containers: Record<string, { node: string; name: string; cpu: number | null; memoryBytes: number } | undefined>;
  standalone: Record<string, { containers: StandaloneContainer[]; omitted: number; error: string } | undefined>;
}

interface StandaloneContainer {
  id: string;
  name: string;
  image: string;
  state: string;
  health: string;
  sinceMs: number;
  exitCode: number;
  restarts: number;
  ports: string;
}

interface ClusterEvent {
  number: number;
  timeMs: number;
  kind: string;
  action: string;
  name: string;
  attributes: Record<string, string>;
}

interface Point {
  timeMs: number;
  cpu: number | null;
  memoryBytes: number | null;
}

interface LogLine {
  timeMs: number;
  task: string;
  source: "stdout" | "stderr" | "notice";
  text: string;
}

interface Endpoint {
  network: string;
  node: string;
  container: string;
  name: string;
  address: string;
}

interface Peer {
  node: string;
  networks: string[];
  sent: number | null;
  received: number | null;
  rttUs: number | null;
  handshakeAgeMs: number | null;
  pathMtu: number | null;
  dropped: number;
  path: string | null;
  behindNat: boolean;
  silent: boolean;
  missing: Record<string, string | undefined>;
}

interface Links {
  complete: boolean;
  nodes: Record<string, { error: string; peers: Peer[]; networks: Record<string, number | undefined> }>;
}

interface Verdict {
  code: string;
  text: string;
  hint: string;
  checks: { what: string; outcome: "ok" | "bad" | "skipped"; detail: string }[];
}

interface Volume {
  name: string;
  node: string;
  driver: string;
  anonymous: boolean;
  sizeBytes: number | null;
  slots: string[];
  containers: string[];
  condition: string;
  standby: { recoveryPointMs: number | null; healthy: boolean; failover: "lossless" | "auto" | "manual"; armed: boolean } | null;
}

interface Release {
  number: number;
  timeMs: number;
  action: string;
  author: string;
  commit: string;
  verdict: State;
  reason: string;
  changed: { names: string[]; total: number };
  removed: { names: string[]; total: number };
}

interface Volumes {
  volumes: Volume[];
  omitted: number;
  warnings: string[];
}

interface Disk {
  images: number;
  imageBytes: number | null;
  containers: number;
  containerBytes: number | null;
  error: string;
}

interface ServicePolicy {
  allowFrom: string[] | null;
  allowTo: string[] | null;
  audit: boolean;
  denyingNetworks: string[];
  denials: Denial[];
  gaps: string[];
}

interface Denial {
  source: string;
  destination: string;
  port: string;
  packets: number;
  list: "allow_from" | "allow_to";
  mode: "enforce" | "audit";
  lastMs: number;
}

/** The messages of all streams, by name. */
interface Messages {
  cluster: Cluster;
  usage: Usage;
  /** Null while they are unknown. */
  problems: Problem[] | null;
  events: ClusterEvent[];
  history: Point[];
  logs: LogLine[];
  policy: ServicePolicy;
  endpoints: Endpoint[];
  links: Links;
  volumes: Volumes;
  disk: Disk;
  releases: Release[];
}

// Types of the page itself.

/** The cluster with lookup tables. */
interface Index extends Cluster {
  /** Without a connection or a quorum, the lists are the last known ones and every state is unknown. */
  outdated: boolean;
  node: Map<string, ClusterNode>;
  service: Map<string, Service>;
  tasksOfService: Map<string, Task[]>;
  /** The unfinished ones. */
  tasksOfNode: Map<string, Task[]>;
  /** By the service's name. */
  routesOfService: Map<string, Route[]>;
}

/** What every view gets. `query` is the search text in lower case. */
interface ViewProps {
  cluster: Index;
  usage: Usage;
  problems: Problem[];
  /** Whether the managers have sent their list of problems. */
  isChecked: boolean;
  events: ClusterEvent[];
  query: string;
}

type Tone = "good" | "warn" | "bad" | "info" | "plain";
type State = { word: string; tone: Tone };
type Children = import("preact").ComponentChildren;
