// The settings of a service, below its name.

import { badge, facts, urls } from "../components.js";
import { ago, bytes, count, image, pairs, relative } from "../format.js";
import { stackLink, stackOf } from "../model.js";
import { h } from "../vendor/preact.js";

/** Links that a service gets; a range of ports has more. */
export const LINKS = 8;

/** A command, with quotes around the words that need them. @param {string[]} words */
function commandLine(words) {
  return words.map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)).join(" ");
}

/** @param {Resources} resources */
function amounts({ nanoCpus, memoryBytes }) {
  return [nanoCpus > 0 && count(nanoCpus / 1e9, "CPU"), memoryBytes > 0 && bytes(memoryBytes)].filter(Boolean).join(", ");
}

/** Its ports, with a link to each of the routing mesh at the manager that the page is connected to. @param {Service} service @param {Index} cluster */
function ports(service, cluster) {
  const address = cluster.nodes.find((node) => node.name === cluster.host.name && !node.down)?.address.replace(/:\d+$/, "");
  const link = (/** @type {number} */ port) =>
    h("a", { class: "link-out", href: `http://${address}:${port}/`, target: "_blank", rel: "noreferrer" }, `${address}:${port}`);
  return service.ports && [service.ports, address && service.meshPorts.slice(0, LINKS).map(link)];
}

/** When a job runs next. One that is due waits for the run before it. @param {Service} service @param {Index} cluster */
export function nextRun({ schedule }, cluster) {
  if (!schedule?.nextRunMs || cluster.outdated) return "";
  return schedule.nextRunMs > Date.now() ? relative(schedule.nextRunMs) : "due";
}

/** @param {Service} service @param {Index} cluster */
export function settings(service, cluster) {
  const { settings, schedule, constraints, placement } = service;
  const mounts = settings.mounts.map(
    ({ kind, source, target, readOnly }) =>
      `${source || (kind === "tmpfs" ? kind : "anonymous volume")} → ${target}${readOnly ? " (read-only)" : ""}`,
  );
  const constraint = (/** @type {string} */ text, /** @type {number} */ at) => [
    at > 0 && ", ",
    text,
    placement.unmetConstraints.includes(text) && [" ", badge("bad", "no node")],
  ];
  const stack = stackOf(service);
  return facts([
    ["URLs", urls(cluster.routesOfService.get(service.name) ?? [], LINKS)],
    ["Stack", stack && h("a", { href: stackLink(stack) }, stack)],
    ["Image", image(service.image)],
    ["Command", commandLine(settings.command)],
    ["Schedule", schedule ? schedule.expression.replace(/^(?!CRON_TZ=).+/, "$& (UTC)") : null],
    ["Last run", schedule && (schedule.lastRunMs ? ago(schedule.lastRunMs) : "never")],
    ["Next run", nextRun(service, cluster)],
    ["Ports", ports(service, cluster)],
    ["Networks", service.networks.join(", ")],
    ["Mounts", mounts.join(", ")],
    ["Limits", amounts(settings.limits)],
    ["Reservations", amounts(settings.reservations)],
    ["Health check", settings.healthCheckDisabled ? "disabled" : commandLine(settings.healthCheck)],
    ["Restart", settings.restartCondition !== "any" && settings.restartCondition],
    ["Constraints", constraints.length > 0 && constraints.map(constraint)],
    [
      "Labels",
      pairs(service.labels)
        .filter((label) => !label.startsWith("com.docker.stack."))
        .join(", "),
    ],
  ]);
}
