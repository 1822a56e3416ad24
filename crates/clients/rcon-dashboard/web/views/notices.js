// What is shown when there is no cluster to show, and the banner of a lost connection.

import { icon, prose } from "../components.js";
import { sentence } from "../format.js";
import { h } from "../vendor/preact.js";

/** @param {string} title @param {string} text @param {[string, string][]} steps Each with its command. */
function page(title, text, steps = []) {
  const items = steps.map(([step, command]) => h("li", null, h("p", null, prose(step)), h("pre", null, command)));
  return h("div", { class: "card notice" }, h("h1", null, title), h("p", null, prose(text)), h("ul", null, items));
}

/**
 * The page that takes the place of all views, if there is one.
 * @param {import("../api.js").StreamState} state @param {Cluster | null} cluster
 */
export function notice(state, cluster) {
  if (state === "unauthorised") {
    return page(
      "This browser is not signed in",
      "Each address works once. Open the newest one that `rconctl dashboard` has printed in its terminal.",
    );
  }
  if (!cluster || cluster.status === "connecting" || (state === "lost" && cluster.nodes.length === 0)) {
    return state === "lost" ? page("The dashboard does not answer", "Check that `rconctl dashboard` still runs.") : page("Connecting…", "");
  }
  const { name, managers, error } = cluster.host;
  if (cluster.status === "disconnected" && cluster.nodes.length === 0) {
    return page("The daemon does not answer", `${sentence(cluster.error?.text ?? "")}. ${sentence(cluster.error?.hint ?? "")}`);
  }
  if (cluster.status === "locked") {
    return page(`${name} is locked`, "This manager has restarted and waits for the unlock key. The cluster appears here once it has it.", [
      ["Enter the key:", "rconctl swarm unlock"],
    ]);
  }
  if (error && cluster.status !== "manager" && cluster.status !== "disconnected") {
    return page(`${name} cannot take part in its cluster`, sentence(error), [["Examine the host:", "rconctl doctor"]]);
  }
  if (cluster.status === "standalone") {
    return page(
      `${name} is not in a cluster`,
      "The dashboard shows a cluster's nodes, services and networks. This page changes as soon as there is one.",
      [
        ["Start a cluster. One host is enough:", "rconctl swarm init"],
        ["Or join one, with the command that this prints on a manager:", "rconctl swarm join-token manager"],
        ["Or look at a cluster elsewhere:", "rconctl -H ssh://MANAGER dashboard"],
      ],
    );
  }
  if (cluster.status === "worker") {
    const known = managers.length > 0 ? ` This node's managers are at ${managers.join(", ")}.` : "";
    return page(`${name} is a worker`, `Only managers know the whole cluster.${known}`, [
      ["Connect to a manager:", "rconctl -H ssh://MANAGER dashboard"],
    ]);
  }
  return null;
}

/**
 * Says why the view is outdated, if it is.
 * @param {import("../api.js").StreamState} state @param {Cluster} cluster
 */
export function banner(state, cluster) {
  const show = (/** @type {string} */ title, /** @type {string} */ text) =>
    h("p", { class: "banner" }, icon("alert"), h("span", null, h("strong", null, title), " ", prose(text)));
  if (state === "lost")
    return show("Connection lost.", "This is the last known state. Retrying; check that `rconctl dashboard` still runs.");
  if (cluster.status === "disconnected") {
    return show(`Connection to ${cluster.host.name} lost.`, `This is the last known state. Retrying: ${cluster.error?.text}`);
  }
  return cluster.error && show("No quorum.", "The state of nodes, services and tasks is unknown. The lists are the last known ones.");
}
