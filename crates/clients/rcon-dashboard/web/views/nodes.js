// The nodes with their load and tasks: as cards, or as tiles where there are many.

import { badge, bar, empty, nodeName, section, select } from "../components.js";
import { ago, bytes, count, pairs, percent, reported, sentence, UNKNOWN } from "../format.js";
import { byName, groupBy, hue, matches, nodeLink, serviceLink } from "../model.js";
import { containerState, nodeState, serviceState, taskState, worstFirst } from "../states.js";
import { useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";

/** More nodes than this are shown as tiles. */
const CARDS = 24;
/** More tasks than this on one node are counted by service. */
const CHIPS = 16;

/** @param {ClusterNode} node */
const role = (node) => (node.rank === "worker" ? "worker" : "manager");

/** @param {string} grouping `role`, `status`, `version`, `label:KEY` or nothing. @param {ClusterNode} node @param {Index} cluster */
function groupOf(grouping, node, cluster) {
  if (grouping === "role") return `${sentence(role(node))}s`;
  if (grouping === "status") return sentence(nodeState(node, cluster).word);
  if (grouping === "version") return `rcond ${node.version}`;
  const key = grouping.slice("label:".length);
  return grouping && (Object.hasOwn(node.labels, key) ? `${key}=${node.labels[key]}` : `Without ${key}`);
}

/** @param {string} label @param {number | null | undefined} share @param {string} [whole] */
function meter(label, share, whole) {
  const tone = (share ?? 0) >= 0.9 ? "warn" : "info";
  return h(
    "div",
    { class: "meter", title: `${label}: ${percent(share)} of ${whole}` },
    h("span", null, label),
    bar(share ?? 0, tone),
    h("b", null, percent(share)),
  );
}

/** @param {number | null | undefined} share The part in use. @param {number | null | undefined} freeBytes */
function diskSpace(share, freeBytes) {
  const text = share == null ? UNKNOWN : `${bytes(freeBytes)} free, ${percent(share)} used`;
  return h("div", { class: "meter disk" }, h("span", null, "Disk"), h("span", null, text));
}

/** The tasks of a crash loop also run for moments. @param {Task} task @param {Index} cluster */
function hasFailingService(task, cluster) {
  const service = cluster.service.get(task.service);
  return service !== undefined && serviceState(service, { cluster }).word === "failing";
}

/** @param {Task[]} tasks @param {Index} cluster */
function chips(tasks, cluster) {
  const groups = [...groupBy(tasks, (task) => (tasks.length > CHIPS ? task.service : task.id))];
  const items = groups.slice(0, CHIPS).map(([key, group]) => {
    const service = cluster.service.get(group[0].service);
    const states = group.map((task) => taskState(task, cluster));
    const { word, tone } = states.find((state) => state.tone !== "good") ?? states[0];
    const name = group.length === 1 && !service?.mode.startsWith("global") ? group[0].name : (service?.name ?? group[0].name);
    const isFailing = hasFailingService(group[0], cluster);
    const link = {
      class: `chip is-${isFailing && tone !== "bad" ? "failing" : tone}`,
      style: hue(group[0].service),
      href: service && serviceLink(service),
      title: `${name}: ${word}${isFailing ? "; its service is failing" : ""}`,
    };
    return h("li", { key }, h("a", link, h("span", null, name), group.length > 1 && h("b", null, `×${group.length}`)));
  });
  return h(
    "ul",
    { class: "chips" },
    items,
    groups.length > CHIPS && h("li", { class: "muted" }, count(groups.length - CHIPS, "more service")),
  );
}

/** @param {ClusterNode} node @param {Index} cluster @param {boolean} [withReady] Whether being ready gets a badge too. */
export function badges(node, cluster, withReady) {
  const state = nodeState(node, cluster);
  // Without a quorum nobody leads, whatever the manager remembers.
  const word = cluster.outdated || node.down || node.rank === "reachable" ? role(node) : node.rank;
  return [
    badge(word === "leader" ? "good" : word === "unreachable" ? "warn" : "plain", word),
    (withReady || state.word !== "ready") && badge(state.tone, state.word),
  ];
}

/** @param {ClusterNode} node @param {ViewProps} props */
function card(node, { cluster, usage, problems }) {
  const standalone = usage.standalone[node.id]?.containers.map((container) => containerState(container, problems)) ?? [];
  const counts = [...groupBy(standalone.sort(worstFirst), ({ word }) => word.replace(/ \(.*/, ""))].map(
    ([word, group]) => `${group.length} ${word}`,
  );
  const load = usage.nodes[node.id];
  const tasks = cluster.tasksOfNode.get(node.id) ?? [];
  const meters = [
    meter("CPU", load?.cpu, count(node.cpus, "CPU")),
    meter("Memory", load?.memory, bytes(node.memoryBytes)),
    diskSpace(load?.disk, load?.diskFreeBytes),
  ];
  const silence = node.down
    ? `No heartbeat${node.sinceMs ? `; went down ${ago(node.sinceMs)}` : ""}`
    : load?.error && `No load data: ${reported(load.error)}`;
  const facts = [node.address.replace(/:2377$/, ""), count(node.cpus, "CPU"), bytes(node.memoryBytes), ...pairs(node.labels)].join(" · ");
  return h(
    "li",
    { key: node.id, class: `card node ${node.down ? "down" : ""}`, "data-node": node.name },
    h("header", null, h("h3", { title: node.name }, nodeName(node)), badges(node, cluster)),
    h("p", { class: "facts", title: facts }, facts),
    h("div", { class: "load" }, silence ? h("p", { title: silence }, silence) : meters),
    tasks.length > 0 ? chips(tasks, cluster) : h("p", { class: "chips muted" }, "No tasks"),
    counts.length > 0 &&
      !node.down &&
      h("a", { class: `facts ${standalone[0].tone}`, href: nodeLink(node) }, `Standalone containers: ${counts.join(", ")}`),
  );
}

/** @param {ClusterNode} node @param {ViewProps} props @param {boolean} isOpen Whether its card is shown too. @param {() => void} toggle */
function tile(node, { cluster, usage }, isOpen, toggle) {
  const load = usage.nodes[node.id];
  const tasks = cluster.tasksOfNode.get(node.id) ?? [];
  const services = [...groupBy(tasks, (task) => task.service)].slice(0, CHIPS);
  const shares = services.map(([key, group]) => h("span", { key, style: { ...hue(key), flexGrow: group.length } }));
  const { word } = nodeState(node, cluster);
  const failing = tasks.filter((task) => hasFailingService(task, cluster)).length;
  const summary = failing > 0 ? `${failing} of ${tasks.length} failing` : count(tasks.length, "task");
  const note = word === "ready" ? summary : word;
  return h(
    "li",
    { key: `tile ${node.id}` },
    h(
      "button",
      { class: `card tile ${node.down ? "down" : ""}`, onClick: toggle, "aria-expanded": isOpen },
      h("strong", { title: node.name }, node.name, " ", node.rank === "leader" && !cluster.outdated && badge("good", "leader")),
      h("span", { class: failing > 0 ? "facts bad" : "facts" }, note, load?.cpu != null && ` · ${percent(load.cpu)} CPU`),
      h("span", { class: "shares" }, shares),
    ),
  );
}

/** @param {ViewProps} props */
export function Nodes(props) {
  const { cluster, query } = props;
  const [grouping, setGrouping] = useState(cluster.nodes.length > CARDS ? "role" : "");
  const [opened, setOpened] = useState("");
  const isFound = (/** @type {ClusterNode} */ node) => {
    const tasks = (cluster.tasksOfNode.get(node.id) ?? []).map((task) => task.name);
    return matches(query, [node.name, node.address, node.rank, role(node), nodeState(node, cluster).word, ...pairs(node.labels), ...tasks]);
  };
  const nodes = query ? cluster.nodes.filter(isFound) : cluster.nodes;

  const groups = [...groupBy(nodes, (node) => groupOf(grouping, node, cluster))].sort(([a], [b]) => byName(a, b));
  const lists = groups.map(([key, members]) => {
    const asCard = (/** @type {ClusterNode} */ node) => card(node, props);
    const asTile = (/** @type {ClusterNode} */ node) => [
      tile(node, props, node.id === opened, () => setOpened(node.id === opened ? "" : node.id)),
      node.id === opened && asCard(node),
    ];
    const content =
      nodes.length > CARDS ? h("ul", { class: "tiles" }, members.flatMap(asTile)) : h("ul", { class: "nodes" }, members.map(asCard));
    return key
      ? h("details", { key, open: true, class: "group" }, h("summary", null, key, h("span", null, count(members.length, "node"))), content)
      : content;
  });
  const keys = [...new Set(cluster.nodes.flatMap((node) => Object.keys(node.labels)))].sort(byName);
  /** @type {[string, string][]} */
  const groupings = [
    ["", "nothing"],
    ["role", "role"],
    ["status", "status"],
    ["version", "version"],
  ];
  for (const key of keys) groupings.push([`label:${key}`, `label ${key}`]);
  return section(
    "Nodes",
    select("Group by", grouping, groupings, setGrouping),
    nodes.length > 0 ? lists : empty("No node matches the search."),
  );
}
