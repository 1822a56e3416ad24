// Hosts, their containers and the links between them, from the messages of the network stream.

import { byName, groupBy, matches } from "../model.js";

/**
 * @typedef {object} Container
 * @property {string} id
 * @property {string} node
 * @property {string} name Its task's name, if it has a task.
 * @property {string} reference What the doctor knows it by.
 * @property {string} service Empty for a standalone container.
 * @property {Endpoint[]} endpoints
 * @property {boolean} dimmed Whether the search or the chosen network leaves it out.
 *
 * @typedef {{ node: ClusterNode, containers: Container[] }} Host
 *
 * @typedef {object} Link Seen from `from`.
 * @property {ClusterNode} from
 * @property {ClusterNode} to
 * @property {Peer} peer
 * @property {"encrypted" | "plain" | "mixed"} encryption Of the networks that the two share.
 * @property {Set<string>} encrypted The names of the encrypted networks.
 * @property {boolean} broken Whether none of the shared networks has a path.
 * @property {string[]} reasons Why some of them have none.
 */

/** Without those of tasks that do not run, which have their addresses from their assignment on. @param {Endpoint[]} endpoints @param {Index} cluster */
export function inUse(endpoints, cluster) {
  const idle = new Set(cluster.tasks.filter((task) => task.state !== "running").map((task) => task.container));
  return endpoints.filter((endpoint) => !idle.has(endpoint.container));
}

/**
 * @param {ViewProps} props @param {Endpoint[]} endpoints
 * @param {Network | undefined} network The chosen one.
 * @returns {Host[]}
 */
export function hostsOf({ cluster, usage, query }, endpoints, network) {
  const tasks = new Map(cluster.tasks.filter((task) => task.container && task.state === "running").map((task) => [task.container, task]));
  const attached = groupBy(endpoints, (endpoint) => endpoint.container);
  const ofTasks = new Set(cluster.tasks.map((task) => task.container));
  const standalone = Object.keys(usage.containers).filter((id) => !ofTasks.has(id));
  const containers = [...new Set([...tasks.keys(), ...attached.keys(), ...standalone])].map((id) => {
    const [task, own, load] = [tasks.get(id), attached.get(id) ?? [], usage.containers[id]];
    const node = task?.node ?? own[0]?.node ?? load?.node ?? "";
    const name = task?.name ?? own[0]?.name ?? load?.name ?? "";
    const isFound = matches(query, [name, cluster.node.get(node)?.name ?? "", ...own.map((endpoint) => endpoint.address)]);
    const isAttached = !network || own.some((endpoint) => endpoint.network === network.id);
    return { id, node, name, reference: id.slice(0, 24), service: task?.service ?? "", endpoints: own, dimmed: !isFound || !isAttached };
  });
  const ofNode = groupBy(containers, (container) => container.node);
  return cluster.nodes.map((node) => ({ node, containers: (ofNode.get(node.id) ?? []).sort((a, b) => byName(a.name, b.name)) }));
}

/**
 * One link for each pair of nodes that share a network, or the chosen one. Broken ones come first.
 * @param {Index} cluster @param {Links | null} sampled @param {Network | undefined} network
 * @returns {Link[]}
 */
export function linksOf(cluster, sampled, network) {
  const encrypted = new Set(cluster.networks.filter((known) => known.encrypted).map((known) => known.name));
  /** @type {Map<string, Link>} */
  const links = new Map();
  for (const from of cluster.nodes) {
    for (const peer of sampled?.nodes[from.id]?.peers ?? []) {
      const to = cluster.node.get(peer.node);
      const shared = peer.networks.filter((name) => !network || name === network.name);
      const key = [from.id, peer.node].sort().join();
      // A peer without networks shares only the routing mesh, which is encrypted.
      if (!to || (network && shared.length === 0)) continue;
      const reasons = shared.flatMap((name) => peer.missing[name] ?? []);
      const broken = to.down || peer.silent || (shared.length > 0 && reasons.length === shared.length);
      // Behind NAT, perhaps only one of the two can measure the round-trip time.
      if (links.has(key) && (!links.get(key)?.broken || broken)) continue;
      const sealed = shared.filter((name) => encrypted.has(name)).length;
      const encryption = sealed === shared.length ? "encrypted" : sealed === 0 ? "plain" : "mixed";
      // Throughput and handshake are those of the tunnel, which plain networks do not use.
      const shown = encryption !== "plain" ? peer : { ...peer, sent: null, received: null, handshakeAgeMs: null };
      links.set(key, { from, to, peer: { ...shown, networks: shared }, encryption, encrypted, broken, reasons: [...new Set(reasons)] });
    }
  }
  return [...links.values()].sort(
    (a, b) => Number(b.broken) - Number(a.broken) || byName(a.from.name, b.from.name) || byName(a.to.name, b.to.name),
  );
}
