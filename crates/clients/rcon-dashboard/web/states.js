// The word and the tone of each state. Every view takes them from here, so that one state has one word.

import { serviceOfSlot } from "./model.js";

/** @type {State} */
export const UNKNOWN_STATE = { word: "unknown", tone: "plain" };

/** Orders states, the worst first. @param {State} a @param {State} b */
export function worstFirst(a, b) {
  const rank = (/** @type {State} */ { tone }) => (tone === "bad" ? 0 : tone === "warn" ? 1 : 2);
  return rank(a) - rank(b);
}

/** @param {Problem} problem @returns {Tone} */
export function problemTone(problem) {
  return problem.severity === "error" ? "bad" : "warn";
}

/** @param {ClusterNode} node @param {Index} cluster @returns {State} */
export function nodeState(node, cluster) {
  if (cluster.outdated) return UNKNOWN_STATE;
  if (node.down) return { word: "down", tone: "bad" };
  return node.availability === "active" ? { word: "ready", tone: "good" } : { word: node.availability, tone: "warn" };
}

/** The stored state of a task is outdated while its node is down. @param {Task} task @param {Index} cluster @returns {State} */
export function taskState(task, cluster) {
  if (task.finished) return { word: task.state, tone: task.state === "failed" || task.state === "rejected" ? "bad" : "plain" };
  if (cluster.outdated) return UNKNOWN_STATE;
  if (cluster.node.get(task.node)?.down) return { word: "node down", tone: "bad" };
  if (task.stopping) return { word: "stopping", tone: "plain" };
  if (task.state === "running") return { word: "running", tone: "good" };
  if (task.state === "ready") return { word: "waiting to start", tone: "info" };
  return { word: task.state, tone: task.state === "pending" ? "warn" : "info" };
}

/** When the state that `taskState` names began; 0 if that is unknown. @param {Task} task @param {Index} cluster */
export function taskSinceMs(task, cluster) {
  if (task.finished) return task.sinceMs;
  const node = cluster.node.get(task.node);
  return cluster.outdated ? 0 : node?.down ? node.sinceMs : task.sinceMs;
}

/** @param {Service} service */
export function isRolling(service) {
  return service.update?.state === "updating" || service.update?.state === "rollback_started";
}

/** @param {Service} service @param {Pick<ViewProps, "cluster">} props @returns {State} */
export function serviceState(service, { cluster }) {
  return cluster.outdated ? UNKNOWN_STATE : service.state;
}

/** @type {Record<Route["state"], Tone>} */
const ROUTE_TONES = { serving: "good", pending: "info", degraded: "warn", failing: "bad" };

/** @param {Route} route @param {Index} cluster @returns {State} */
export function routeState({ state }, cluster) {
  return cluster.outdated ? UNKNOWN_STATE : { word: state, tone: ROUTE_TONES[state] };
}

/** @param {Certificate} certificate @param {Index} cluster @returns {State} */
export function certificateState({ state, problem }, cluster) {
  if (cluster.outdated) return UNKNOWN_STATE;
  if (state === "valid") return { word: state, tone: problem ? "warn" : "good" };
  return { word: state, tone: state === "pending" ? "info" : problem ? "bad" : "plain" };
}

/** @param {StandaloneContainer} container @param {Problem[]} problems @returns {State} */
export function containerState({ id, state, health, exitCode }, problems) {
  if (state === "running" && health === "unhealthy") return { word: health, tone: "bad" };
  // One that keeps restarting also runs for moments.
  if (problems.some((problem) => problem.container === id)) return { word: "failing", tone: "bad" };
  if (state === "running") return health === "starting" ? { word: health, tone: "info" } : { word: state, tone: "good" };
  if (state === "exited") return { word: `exited (${exitCode})`, tone: "plain" };
  return { word: state, tone: state === "dead" ? "bad" : state === "restarting" || state === "paused" ? "warn" : "plain" };
}

/** @param {Volume} volume @param {Index} cluster @returns {State} */
export function volumeState({ condition, slots, containers, standby }, cluster) {
  if (cluster.outdated) return UNKNOWN_STATE;
  if (standby) return { word: condition, tone: standby.healthy ? "good" : "warn" };
  const isClaimed = slots.some((slot) => serviceOfSlot(slot, cluster));
  if (condition) return { word: condition, tone: isClaimed && !condition.startsWith("moving") ? "bad" : "warn" };
  return containers.length > 0 ? { word: "in use", tone: "good" } : { word: isClaimed ? "claimed" : "unused", tone: "plain" };
}
