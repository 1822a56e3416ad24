// Lookups that several views share.

import { UNKNOWN } from "./format.js";

/** Hues of services. Red is left to errors. */
const HUES = [260, 150, 70, 315, 205];
/** Further services get the same hues, darker and then lighter. */
const SHADES = [0, -0.19, 0.14];
/** @type {Map<string, number>} */
const hues = new Map();

/** @param {Cluster} cluster @param {boolean} isLost Whether its stream has broken. @returns {Index} */
export function index(cluster, isLost) {
  for (const service of cluster.services) hue(service.id);
  // The sort is stable, so the newest task of a slot stays first.
  const tasks = cluster.tasks.toSorted((a, b) => byName(a.name, b.name));
  const unfinished = tasks.filter((task) => !task.finished);
  return {
    ...cluster,
    outdated: isLost || cluster.error !== null,
    nodes: cluster.nodes.toSorted((a, b) => byName(a.name, b.name)),
    node: new Map(cluster.nodes.map((node) => [node.id, node])),
    service: new Map(cluster.services.map((service) => [service.id, service])),
    tasksOfService: groupBy(tasks, (task) => task.service),
    routesOfService: groupBy(cluster.routes, (route) => route.service),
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
  if (!hues.has(key)) hues.set(key, hues.size);
  const number = hues.get(key) ?? 0;
  return { "--hue": String(HUES[number % HUES.length]), "--shade": String(SHADES[Math.floor(number / HUES.length) % SHADES.length]) };
}

/** @param {Service} service @param {Index} cluster */
export function replicas(service, cluster) {
  const known = (/** @type {number} */ number) => (cluster.outdated ? UNKNOWN : number);
  const finishes = service.job || (service.completed > 0 && service.desired === 0);
  return finishes ? `${known(service.completed)}/${service.completions} done` : `${known(service.running)}/${service.desired}`;
}

/** @param {Service} service */
export function serviceLink(service) {
  return `#/services/${service.name}`;
}

/** Empty for a service outside a stack. @param {Service} service */
export function stackOf(service) {
  return service.labels["com.docker.stack.namespace"] ?? "";
}

/** @param {string} stack */
export function stackLink(stack) {
  return `#/stacks/${encodeURIComponent(stack)}`;
}

/** @param {Route} route */
export function routeUrl({ tls, location }) {
  return `${tls ? "https" : "http"}://${location}`;
}

/** The service of a slot, which is named SERVICE.NUMBER. A volume still lists it after the service was removed. @param {string} slot @param {Index} cluster */
export function serviceOfSlot(slot, cluster) {
  const name = slot.replace(/\.\d+$/, "");
  return cluster.services.find((service) => service.name === name);
}

/** By its id, as two nodes may have one name. @param {ClusterNode} node */
export function nodeLink(node) {
  return `#/nodes/${node.id}`;
}

/** @param {Task} task */
export function taskLink(task) {
  return `#/tasks/${task.id}`;
}
