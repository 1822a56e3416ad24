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
  location: string;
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
  service: string | null;
  title: string;
  detail: string;
  remedy: string;
}

interface Usage {
  nodes: Record<string, { cpu: number | null; memory: number | null; error: string } | undefined>;
  containers: Record<string, { node: string; name: string; cpu: number | null; memoryBytes: number } | undefined>;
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

/** The messages of all streams, by name. */
interface Messages {
  cluster: Cluster;
  usage: Usage;
  problems: Problem[];
  events: ClusterEvent[];
  history: Point[];
  logs: LogLine[];
  endpoints: Endpoint[];
  links: Links;
}

// Types of the page itself.

/** The cluster with lookup tables. */
interface Index extends Cluster {
  node: Map<string, ClusterNode>;
  service: Map<string, Service>;
  tasksOfService: Map<string, Task[]>;
  /** The unfinished ones. */
  tasksOfNode: Map<string, Task[]>;
}

/** What every view gets. `query` is the search text in lower case. */
interface ViewProps {
  cluster: Index;
  usage: Usage;
  problems: Problem[];
  events: ClusterEvent[];
  query: string;
}

type Tone = "good" | "warn" | "bad" | "info" | "plain";
type Children = import("preact").ComponentChildren;
