// The standalone containers of all nodes, or of one.

import { cell, empty, gaps, nodeName, section, status, table, usePaged } from "../components.js";
import { ago, bytes, count, image, percent } from "../format.js";
import { byName, matches } from "../model.js";
import { containerState, worstFirst } from "../states.js";
import { h } from "../vendor/preact.js";

const HEADINGS = [
  "Container",
  "Node",
  "State",
  "Since|wide",
  "Restarts|number wide",
  "Image|wide",
  "Ports|wide",
  "CPU|number wide",
  "Memory|number wide",
];

/** Why some containers of a node are not listed; empty if all are. @param {ClusterNode} node @param {Usage} usage */
function gap(node, usage) {
  const listed = usage.standalone[node.id];
  const unknown = `The containers of ${node.name} are unknown`;
  if (node.down) return `${unknown}: the node is down.`;
  if (!listed || listed.error) return `${unknown}: ${listed?.error ?? "the node has not answered yet"}.`;
  return listed.omitted > 0 ? `${node.name} has ${count(listed.omitted, "more container")}.` : "";
}

/** @param {ViewProps & { only?: ClusterNode }} props */
export function Containers({ cluster, usage, problems, query, only }) {
  const nodes = only ? [only] : cluster.nodes;
  const all = nodes.flatMap((node) =>
    ((!node.down && usage.standalone[node.id]?.containers) || []).map((container) => ({
      node,
      container,
      state: containerState(container, problems),
    })),
  );
  const found = all
    .filter(({ node, container, state }) => matches(query, [container.name, container.image, container.ports, node.name, state.word]))
    .sort((a, b) => worstFirst(a.state, b.state) || byName(a.container.name, b.container.name));
  const [shown, more] = usePaged(found, 50);
  const rows = shown.map(({ node, container, state }) =>
    h(
      "tr",
      { key: container.id },
      cell("strong", container.name),
      cell("", nodeName(node)),
      cell("", status(state)),
      cell("muted nowrap wide", ago(container.sinceMs)),
      cell("number wide", container.restarts),
      cell("mono wide", image(container.image)),
      cell("mono wide", container.ports),
      cell("number wide", percent(usage.containers[container.id]?.cpu)),
      cell("number wide", bytes(usage.containers[container.id]?.memoryBytes)),
    ),
  );
  const missing = nodes.map((node) => gap(node, usage)).filter(Boolean);
  const none =
    all.length > 0 ? "No container matches the search." : missing.length === 0 && "There are no containers besides the tasks of services.";
  return section(
    "Standalone containers",
    found.length > 0 && h("span", { class: "muted" }, count(found.length, "container")),
    gaps(missing),
    found.length > 0 ? table(HEADINGS, rows, more) : none && empty(none),
  );
}
