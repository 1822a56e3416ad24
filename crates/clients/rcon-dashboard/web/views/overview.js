// The overview: quorum and totals, what is wrong, and the nodes.

import { figure, icon, Problems, section } from "../components.js";
import { count, UNKNOWN } from "../format.js";
import { groupBy, sum } from "../model.js";
import { serviceState, worstFirst } from "../states.js";
import { Fragment, h } from "../vendor/preact.js";
import { Nodes } from "./nodes.js";

/** @param {number | null} part @param {number} whole */
function fraction(part, whole) {
  return [part?.toLocaleString("en") ?? UNKNOWN, h("small", null, ` / ${whole.toLocaleString("en")}`)];
}

/** @param {Index} cluster */
function quorum({ nodes, error, status, outdated }) {
  const voters = nodes.filter((node) => node.rank !== "worker" && node.rank !== "learner");
  const reachable = voters.filter((node) => node.rank !== "unreachable").length;
  const needed = Math.floor(voters.length / 2) + 1;
  if (status !== "manager" || (outdated && !error)) return figure("Quorum", "plain", UNKNOWN, "Unknown");
  if (error) return figure("Quorum", "bad", "Lost", `${needed} of ${count(voters.length, "manager")} needed`);
  const leader = voters.find((node) => node.rank === "leader");
  const value = [...fraction(reachable, voters.length), h("small", null, voters.length === 1 ? " manager" : " managers")];
  return figure(
    "Quorum",
    reachable === voters.length ? "good" : reachable > needed ? "warn" : "bad",
    value,
    `${leader ? `Leader ${leader.name}` : "Electing"} · ${needed} needed`,
  );
}

/** Counts the services by the words that their list has. @param {ViewProps} props */
function servicesFigure(props) {
  const states = props.cluster.services.map((service) => serviceState(service, props)).sort(worstFirst);
  if (states.length === 0) return figure("Services", "plain", "0", "None deployed");
  const notable = states.filter(({ tone }) => tone !== "good" && tone !== "plain");
  const notes = [...groupBy(notable, (state) => state.word)].map(([word, group]) => `${group.length} ${word}`);
  const well = states.length - notable.filter(({ tone }) => tone !== "info").length;
  return figure("Services", notable[0]?.tone ?? "good", fraction(well, states.length), notes.join(" · ") || "No problems");
}

/** @param {ViewProps} props */
function totals(props) {
  const { nodes, services, tasks, outdated } = props.cluster;
  const down = nodes.filter((node) => node.down).length;
  // A surplus of one service, as during an update, does not make up for what another lacks.
  const running = sum(services.map((service) => Math.min(service.running, service.desired))) ?? 0;
  const desired = sum(services.map((service) => service.desired)) ?? 0;
  if (outdated) {
    const counts = { Nodes: nodes.length, Services: services.length, Tasks: desired };
    return Object.entries(counts).map(([label, whole]) => figure(label, "plain", fraction(null, whole), "Unknown"));
  }
  const pending = Math.min(tasks.filter((task) => task.state === "pending").length, desired - running);
  const others = desired - running - pending;
  const taskNotes = [pending > 0 && `${pending} pending`, others > 0 && `${others} not running`].filter(Boolean);
  return [
    figure("Nodes", down ? "bad" : "good", fraction(nodes.length - down, nodes.length), down ? `${down} down` : "All ready"),
    servicesFigure(props),
    desired === 0
      ? figure("Tasks", "plain", "0", "None desired")
      : figure("Tasks", running < desired ? "warn" : "good", fraction(running, desired), taskNotes.join(" · ") || "All running"),
  ];
}

/** Stands in for an empty list of problems. It claims that there are none only when every node has answered. @param {ViewProps} props */
function verdict({ cluster, usage, isChecked }) {
  const say = (/** @type {Tone} */ tone, /** @type {string} */ text) =>
    h("p", { class: `card well ${tone}` }, h("span", { class: "mark" }, icon(tone === "good" ? "check" : "dash")), text);
  if (cluster.outdated || !isChecked) return say("plain", "Whether there are problems is unknown.");
  const unchecked = cluster.nodes.filter(({ id }) => usage.nodes[id]?.error !== "" || usage.standalone[id]?.error !== "");
  if (unchecked.length === 0) return say("good", "No problems found.");
  const which = unchecked.length === 1 ? `node ${unchecked[0].name}` : count(unchecked.length, "node");
  return say("plain", `The manager reports nothing wrong, but the load or the containers of ${which} are unknown.`);
}

/** @param {ViewProps} props */
export function Overview(props) {
  const { cluster, problems } = props;
  return h(
    Fragment,
    null,
    h("h1", { class: "hidden" }, "Overview"),
    h("dl", { class: "figures" }, quorum(cluster), totals(props)),
    problems.length > 0 ? section("Problems", null, h(Problems, { problems, linked: true })) : verdict(props),
    h(Nodes, props),
  );
}
