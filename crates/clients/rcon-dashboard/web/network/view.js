// The network view: the graph, the networks, the doctor, and the links as a table.

import { useStream } from "../api.js";
import { badge, cell, empty, gaps, icon, section, table, usePaged } from "../components.js";
import { count, duration, milliseconds, rate, UNKNOWN } from "../format.js";
import { groupBy, hue, matches, serviceLink, sum } from "../model.js";
import { useMemo, useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { Doctor } from "./doctor.js";
import { Graph } from "./graph.js";
import { RING } from "./layout.js";
import { hostsOf, inUse, linksOf } from "./topology.js";

/** @import { Link } from "./topology.js" */

/** Services that the legend names. */
const LEGEND = 10;
const HEADINGS = [
  "Link",
  "Networks|wide",
  "Path",
  "Sent|number",
  "Received|number",
  "Round trip|number",
  "Handshake|number",
  "Dropped|number wide",
];
const ENCRYPTION = { encrypted: "encrypted", plain: "not encrypted", mixed: "partly encrypted" };

/** @param {Link} link */
function linkRow({ from, to, peer, encryption, encrypted, broken, reasons }) {
  const networks = peer.networks.map((name) =>
    encrypted.has(name)
      ? h("span", { title: "Encrypted" }, badge("good", icon("lock"), name))
      : h("span", { title: "Not encrypted" }, badge("warn", icon("open"), name)),
  );
  const path = broken ? badge("bad", "none") : (peer.path ?? UNKNOWN);
  const unmeasured = broken ? badge("bad", "no answer") : UNKNOWN;
  return h(
    "tr",
    { key: from.id + to.id },
    cell("strong nowrap", `${from.name} → ${to.name}`, peer.pathMtu !== null && h("small", null, `path MTU ${peer.pathMtu}`)),
    cell("wide", h("span", { class: "badges" }, networks)),
    cell("", path, ...reasons.map((reason) => h("small", null, reason))),
    cell("number", rate(peer.sent)),
    cell("number", rate(peer.received)),
    cell("number", peer.rttUs === null ? unmeasured : milliseconds(peer.rttUs)),
    cell("number", peer.handshakeAgeMs === null ? UNKNOWN : `${duration(peer.handshakeAgeMs)} ago`),
    cell("number wide", encryption === "plain" ? UNKNOWN : peer.dropped),
  );
}

/** @param {{ links: Link[], note: string, sampled: Links | null, cluster: Index }} props */
function LinkTable({ links, note, sampled, cluster }) {
  const [shown, more] = usePaged(links, 20);
  const silent = cluster.nodes.filter(({ id }) => sampled?.nodes[id]?.error);
  const none = !sampled
    ? "Asking the nodes…"
    : cluster.outdated || silent.length > 0
      ? "The links are unknown."
      : "No links. Two nodes have one when both have containers on the same overlay network.";
  return section(
    "Links",
    h("span", { class: "muted" }, note),
    gaps(silent.map(({ id, name }) => `Node ${name} did not report its links: ${sampled?.nodes[id]?.error}`)),
    links.length > 0 ? table(HEADINGS, shown.map(linkRow), more) : empty(none),
  );
}

/** @param {{ cluster: Index, endpoints: Endpoint[], sampled: Links | null, chosen: string, choose: (id: string) => void }} props */
function Networks({ cluster, endpoints, sampled, chosen, choose }) {
  const reachable = endpoints.filter((endpoint) => !cluster.node.get(endpoint.node)?.down);
  const attached = groupBy(reachable, (endpoint) => endpoint.network);
  const [shown, more] = usePaged(cluster.networks, 6);
  const items = shown.map(({ id, name, encrypted, subnets }) => {
    const containers = cluster.outdated ? "containers unknown" : count(attached.get(id)?.length ?? 0, "container");
    const throughput = sampled?.complete ? sum(Object.values(sampled.nodes).map((node) => node.networks[id])) : null;
    return h(
      "button",
      {
        key: id,
        class: `network ${encrypted ? "good" : "warn"}`,
        "aria-pressed": id === chosen,
        onClick: () => choose(id === chosen ? "" : id),
      },
      icon(encrypted ? "lock" : "open"),
      h("strong", null, name),
      h("span", { title: "Between nodes" }, throughput !== null && rate(throughput)),
      h("small", { title: subnets.join(", ") }, [encrypted ? "encrypted" : "not encrypted", containers, subnets[0]].join(" · ")),
    );
  });
  const none = h("p", { class: "muted" }, "There are no overlay networks.");
  return h("div", { class: "card networks" }, h("h2", null, "Overlay networks"), items.length > 0 ? items : none, more);
}

/** @param {Service[]} services */
function legend(services) {
  const lines = Object.entries(ENCRYPTION).map(([kind, word]) => h("span", { class: `key ${kind}` }, word));
  lines.push(h("span", { class: "key encrypted relayed" }, "relayed"), h("span", { class: "key broken" }, "no path or no answer"));
  const dots = services
    .slice(0, LEGEND)
    .map((service) => h("a", { class: "service-name", style: hue(service.id), href: serviceLink(service) }, service.name));
  return h("footer", null, h("div", { class: "legend" }, lines), services.length <= LEGEND && h("div", { class: "legend" }, dots));
}

/** @param {ViewProps} props */
export function NetworkView(props) {
  const { cluster, usage, query } = props;
  const [allocated, setEndpoints] = useState(/** @type {Endpoint[]} */ ([]));
  const endpoints = useMemo(() => inUse(allocated, cluster), [allocated, cluster]);
  const [sampled, setSampled] = useState(/** @type {Links | null} */ (null));
  const [chosen, setChosen] = useState("");
  const [ends, setEnds] = useState(["", ""]);
  const [clicked, setClicked] = useState("");
  const selected =
    cluster.node.get(clicked) ?? cluster.nodes.find((node) => !node.down && cluster.tasksOfNode.has(node.id)) ?? cluster.nodes[0];
  const isPartial = sampled?.complete === false;
  useStream(isPartial ? `/api/network/${selected.id}` : "/api/network", { endpoints: setEndpoints, links: setSampled });

  const network = cluster.networks.find((known) => known.id === chosen);
  const all = useMemo(() => hostsOf(props, endpoints, network), [cluster, usage, query, endpoints, network]);
  const isFound = (/** @type {(typeof all)[0]} */ { node, containers }) =>
    node === selected || containers.some((container) => !container.dimmed) || (!network && matches(query, [node.name, node.address]));
  const hosts = all.length > RING ? all.filter(isFound) : all;
  const found = new Set(
    all.filter((host) => matches(query, [host.node.name]) || host.containers.some((one) => !one.dimmed)).map((host) => host.node),
  );
  const links = linksOf(cluster, sampled, network);
  const names = new Map(cluster.nodes.map((node) => [node.name, node.name]));
  for (const { name } of cluster.services) names.set(name, name);
  for (const container of all.flatMap((host) => host.containers)) names.set(container.name, container.reference);

  const choose = (/** @type {string} */ name, /** @type {string} */ node) => {
    const isSecond = ends[0] !== "" && ends[0] !== name && ends[1] === "";
    setEnds(isSecond ? [ends[0], name] : [name, ""]);
    setClicked(node);
  };
  const note = isPartial
    ? `Of ${selected.name}. Choose another node in the graph to measure its links.`
    : "Sent and received count encrypted traffic.";
  return h(
    Fragment,
    null,
    h("h1", { class: "hidden" }, "Network"),
    h(
      "div",
      { class: "topology" },
      h(
        "div",
        { class: "card drawing" },
        h(Graph, { hosts, links, selected: selected.id, ends, choose, outdated: cluster.outdated }),
        legend(cluster.services),
      ),
      h(
        "div",
        { class: "side" },
        h(Networks, { cluster, endpoints, sampled, chosen, choose: setChosen }),
        h(Doctor, { ends, setEnds, names }),
      ),
      h(LinkTable, { links: links.filter((link) => found.has(link.from) || found.has(link.to)), note, sampled, cluster }),
    ),
  );
}
