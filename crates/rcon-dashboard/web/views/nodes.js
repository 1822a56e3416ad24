// The nodes with their load and tasks: as cards, or as tiles where there are many.

import { badge, bar, empty, section, select } from "../components.js";
import { ago, bytes, count, pairs, percent, sentence } from "../format.js";
import { byName, groupBy, hue, matches, serviceLink, taskState } from "../model.js";
import { useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";

/** More nodes than this are shown as tiles. */
const CARDS = 24;
/** More tasks than this on one node are counted by service. */
const CHIPS = 16;

/** @param {ClusterNode} node */
const role = (node) => (node.rank === "worker" ? "worker" : "manager");
/** @param {ClusterNode} node */
const condition = (node) => (node.down ? "down" : node.availability === "active" ? "ready" : node.availability);

/** @param {string} grouping `role`, `status`, `version`, `label:KEY` or nothing. @param {ClusterNode} node */
function groupOf(grouping, node) {
  if (grouping === "role") return `${sentence(role(node))}s`;
  if (grouping === "status") return sentence(condition(node));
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

/** @param {Task[]} tasks @param {Index} cluster */
function chips(tasks, cluster) {
  const groups = [...groupBy(tasks, (task) => (tasks.length > CHIPS ? task.service : task.id))];
  const items = groups.slice(0, CHIPS).map(([key, group]) => {
    const service = cluster.service.get(group[0].service);
    const states = group.map((task) => taskState(task, cluster));
    const { word, tone } = states.find((state) => state.tone !== "good") ?? states[0];
    const name = group.length === 1 && !service?.mode.startsWith("global") ? group[0].name : (service?.name ?? group[0].name);
    const link = {
      class: `chip is-${tone}`,
      style: hue(group[0].service),
      href: service && serviceLink(service),
      title: `${name}: ${word}`,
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

/** @param {ClusterNode} node @param {Cluster} cluster */
function badges(node, cluster) {
  // Without a quorum nobody leads, whatever the manager remembers.
  const word = cluster.error || node.down || node.rank === "reachable" ? role(node) : node.rank;
  return [
    badge(word === "leader" ? "good" : word === "unreachable" ? "warn" : "plain", word),
    condition(node) !== "ready" && badge(node.down ? "bad" : "warn", condition(node)),
  ];
}

/** @param {ClusterNode} node @param {ViewProps} props @param {number} standalone Its containers that belong to no service. */
function card(node, { cluster, usage }, standalone) {
  const load = usage.nodes[node.id];
  const tasks = cluster.tasksOfNode.get(node.id) ?? [];
  const meters = [meter("CPU", load?.cpu, count(node.cpus, "CPU")), meter("Memory", load?.memory, bytes(node.memoryBytes))];
  const silence = node.down
    ? `No heartbeat${node.sinceMs ? `; went down ${ago(node.sinceMs)}` : ""}`
    : load?.error && `No load data: ${load.error}`;
  const facts = [node.address.replace(/:2377$/, ""), count(node.cpus, "CPU"), bytes(node.memoryBytes), ...pairs(node.labels)].join(" · ");
  return h(
    "li",
    { key: node.id, class: `card node ${node.down ? "down" : ""}`, "data-node": node.name },
    h("header", null, h("h3", { title: node.name }, node.name), badges(node, cluster)),
    h("p", { class: "facts", title: facts }, facts),
    h("div", { class: "load" }, silence ? h("p", { title: silence }, silence) : meters),
    tasks.length > 0 ? chips(tasks, cluster) : h("p", { class: "chips muted" }, "No tasks"),
    standalone > 0 && h("p", { class: "facts" }, `and ${count(standalone, "standalone container")}`),
  );
}

/** @param {ClusterNode} node @param {ViewProps} props @param {boolean} isOpen Whether its card is shown too. @param {() => void} toggle */
function tile(node, { cluster, usage }, isOpen, toggle) {
  const load = usage.nodes[node.id];
  const tasks = cluster.tasksOfNode.get(node.id) ?? [];
  const services = [...groupBy(tasks, (task) => task.service)].slice(0, CHIPS);
  const shares = services.map(([key, group]) => h("span", { key, style: { ...hue(key), flexGrow: group.length } }));
  const note = condition(node) === "ready" ? count(tasks.length, "task") : condition(node);
  return h(
    "li",
    { key: `tile ${node.id}` },
    h(
      "button",
      { class: `card tile ${node.down ? "down" : ""}`, onClick: toggle, "aria-expanded": isOpen },
      h("strong", { title: node.name }, node.name, " ", node.rank === "leader" && !cluster.error && badge("good", "leader")),
      h("span", { class: "facts" }, note, load?.cpu != null && ` · ${percent(load.cpu)} CPU`),
      h("span", { class: "shares" }, shares),
    ),
  );
}

/** @param {ViewProps} props */
export function Nodes(props) {
  const { cluster, usage, query } = props;
  const [grouping, setGrouping] = useState(cluster.nodes.length > CARDS ? "role" : "");
  const [opened, setOpened] = useState("");
  const isFound = (/** @type {ClusterNode} */ node) => {
    const tasks = (cluster.tasksOfNode.get(node.id) ?? []).map((task) => task.name);
    return matches(query, [node.name, node.address, node.rank, role(node), condition(node), ...pairs(node.labels), ...tasks]);
  };
  const nodes = query ? cluster.nodes.filter(isFound) : cluster.nodes;
  const ofTasks = new Set(cluster.tasks.map((task) => task.container));
  const standalone = groupBy(
    Object.keys(usage.containers).filter((id) => !ofTasks.has(id)),
    (id) => usage.containers[id]?.node ?? "",
  );

  const groups = [...groupBy(nodes, (node) => groupOf(grouping, node))].sort(([a], [b]) => byName(a, b));
  const lists = groups.map(([key, members]) => {
    const asCard = (/** @type {ClusterNode} */ node) => card(node, props, standalone.get(node.id)?.length ?? 0);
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
