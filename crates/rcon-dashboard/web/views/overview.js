// The overview: quorum and totals, what is wrong, and the nodes.

import { icon, Problems, section } from "../components.js";
import { count, UNKNOWN } from "../format.js";
import { isRolling, sum } from "../model.js";
import { Fragment, h } from "../vendor/preact.js";
import { Nodes } from "./nodes.js";

/** @param {string} label @param {Tone} tone @param {Children} value @param {string} note */
function figure(label, tone, value, note) {
  return h(
    "div",
    { class: `card figure ${tone}` },
    h("dt", null, label),
    h("dd", { class: "value" }, value),
    h("dd", { class: "note" }, note),
  );
}

/** @param {number} part @param {number} whole */
function fraction(part, whole) {
  return [part.toLocaleString("en"), h("small", null, ` / ${whole.toLocaleString("en")}`)];
}

/** @param {Cluster} cluster */
function quorum({ nodes, error, status }) {
  const voters = nodes.filter((node) => node.rank !== "worker" && node.rank !== "learner");
  const reachable = voters.filter((node) => node.rank !== "unreachable").length;
  const needed = Math.floor(voters.length / 2) + 1;
  if (status !== "manager") return figure("Quorum", "plain", UNKNOWN, "Not known");
  if (error) return figure("Quorum", "bad", "Lost", `${needed} of ${count(voters.length, "manager")} needed`);
  const leader = voters.find((node) => node.rank === "leader");
  const value = [...fraction(reachable, voters.length), h("small", null, voters.length === 1 ? " manager" : " managers")];
  return figure(
    "Quorum",
    reachable < voters.length ? "warn" : "good",
    value,
    `${leader ? `Leader ${leader.name}` : "Electing"} · ${needed} needed`,
  );
}

/** @param {Cluster} cluster @param {Problem[]} problems */
function totals({ nodes, services, tasks, error }, problems) {
  const down = nodes.filter((node) => node.down).length;
  const troubled = new Set(problems.flatMap((problem) => problem.service ?? [])).size;
  const rolling = services.filter(isRolling).length;
  const [running, desired] = [sum(services.map((service) => service.running)) ?? 0, sum(services.map((service) => service.desired)) ?? 0];
  const pending = tasks.filter((task) => task.state === "pending").length;
  const serviceNotes = [troubled > 0 && `${troubled} degraded`, rolling > 0 && `${rolling} updating`].filter(Boolean);
  const taskNote = pending ? `${pending} pending` : running < desired ? `${desired - running} not running` : "All running";
  if (error) {
    const counts = { Nodes: nodes.length, Services: services.length, Tasks: running };
    return Object.entries(counts).map(([label, number]) => figure(label, "plain", number.toLocaleString("en"), "As last known"));
  }
  return [
    figure("Nodes", down ? "bad" : "good", fraction(nodes.length - down, nodes.length), down ? `${down} down` : "All ready"),
    services.length === 0
      ? figure("Services", "plain", "0", "None deployed")
      : figure(
          "Services",
          troubled ? "warn" : "good",
          fraction(services.length - troubled, services.length),
          serviceNotes.join(" · ") || "No problems",
        ),
    desired === 0
      ? figure("Tasks", "plain", "0", "None wanted")
      : figure("Tasks", running < desired ? "warn" : "good", fraction(running, desired), taskNote),
  ];
}

/** @param {ViewProps} props */
export function Overview(props) {
  const { cluster, problems } = props;
  const allWell =
    cluster.status === "manager" && h("p", { class: "card well good" }, h("span", { class: "mark" }, icon("check")), "No problems found.");
  return h(
    Fragment,
    null,
    h("h1", { class: "hidden" }, "Overview"),
    h("dl", { class: "figures" }, quorum(cluster), totals(cluster, problems)),
    problems.length > 0 ? section("Problems", null, h(Problems, { problems, linked: true })) : allWell,
    h(Nodes, props),
  );
}
