// Lookups and judgements that several views share.

/** Hues of services. Red is left to errors. */
const HUES = [255, 160, 305, 65, 210, 350, 120, 280, 185, 95];
/** @type {Map<string, number>} */
const hues = new Map();

/** @param {Cluster} cluster @returns {Index} */
export function index(cluster) {
  for (const service of cluster.services) hue(service.id);
  const unfinished = cluster.tasks.filter((task) => !task.finished);
  return {
    ...cluster,
    nodes: cluster.nodes.toSorted((a, b) => byName(a.name, b.name)),
    node: new Map(cluster.nodes.map((node) => [node.id, node])),
    service: new Map(cluster.services.map((service) => [service.id, service])),
    tasksOfService: groupBy(cluster.tasks, (task) => task.service),
    tasksOfNode: groupBy(unfinished, (task) => task.node),
  };
}

/** Sorts `h2` before `h10`. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/**
 * @template T
 * @param {T[]} items @param {(item: T) => string} keyOf
 */
export function groupBy(items, keyOf) {
  /** @type {Map<string, T[]>} */
  const groups = new Map();
  for (const item of items) {
    const group = groups.get(keyOf(item));
    if (group) group.push(item);
    else groups.set(keyOf(item), [item]);
  }
  return groups;
}

/** The sum of the values that are known; null if none is. @param {(number | null | undefined)[]} values */
export function sum(values) {
  const known = values.filter((value) => value != null);
  return known.length === 0 ? null : known.reduce((total, value) => total + value);
}

/** Whether each word of the query is in one of the texts. @param {string} query @param {string[]} texts */
export function matches(query, texts) {
  if (!query) return true;
  const text = texts.join("\n").toLowerCase();
  return query.split(/\s+/).every((word) => text.includes(word));
}

/** The colour of a service, which it keeps while the page is open. @param {string} key */
export function hue(key) {
  if (!hues.has(key)) hues.set(key, HUES[hues.size % HUES.length]);
  return { "--hue": String(hues.get(key)) };
}

/**
 * A task's state as shown. The stored one is outdated while its node is down.
 * @param {Task} task @param {Index} cluster
 * @returns {{ word: string, tone: Tone }}
 */
export function taskState(task, cluster) {
  if (task.finished) return { word: task.state, tone: task.state === "failed" || task.state === "rejected" ? "bad" : "plain" };
  if (cluster.node.get(task.node)?.down) return { word: "node down", tone: "bad" };
  if (task.stopping) return { word: "stopping", tone: "plain" };
  if (task.state === "running") return { word: "running", tone: "good" };
  if (task.state === "ready") return { word: "waiting to start", tone: "info" };
  return { word: task.state, tone: task.state === "pending" ? "warn" : "info" };
}

/** @param {Service} service */
export function isRolling(service) {
  return service.update?.state === "updating" || service.update?.state === "rollback_started";
}

/**
 * @param {Service} service @param {Problem[]} problems
 * @returns {{ word: string, tone: Tone }}
 */
export function serviceState(service, problems) {
  const problem = problems.find((found) => found.service === service.name);
  if (problem) return problem.severity === "error" ? { word: "failing", tone: "bad" } : { word: "degraded", tone: "warn" };
  if (isRolling(service)) return { word: service.update?.state === "updating" ? "updating" : "rolling back", tone: "info" };
  if (service.job) return service.desired > 0 ? { word: "running", tone: "info" } : { word: "idle", tone: "plain" };
  if (service.running < service.desired) return { word: "starting", tone: "info" };
  return service.desired === 0 ? { word: "no tasks", tone: "plain" } : { word: "running", tone: "good" };
}

/** @param {Service} service */
export function replicas(service) {
  return service.job ? `${service.completed}/${service.completions} done` : `${service.running}/${service.desired}`;
}

/** @param {Service} service */
export function serviceLink(service) {
  return `#/services/${service.name}`;
}
