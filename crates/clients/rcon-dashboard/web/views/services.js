// The list of services, by stack.

import { bar, cell, empty, section, status, table, urls, usePaged } from "../components.js";
import { bytes, count, image, pairs, percent } from "../format.js";
import { byName, groupBy, matches, replicas, routeUrl, serviceLink, stackLink, stackOf, sum } from "../model.js";
import { nextRun } from "../service/settings.js";
import { serviceState, worstFirst } from "../states.js";
import { h } from "../vendor/preact.js";

const HEADINGS = ["Service", "Status", "Replicas", "Image|wide", "URLs and ports|wide", "CPU|number wide", "Memory|number wide"];

/** @param {Service} service @param {ViewProps} props */
function row(service, props) {
  const { cluster, usage } = props;
  const state = serviceState(service, props);
  const loads = (cluster.tasksOfService.get(service.id) ?? []).map((task) => usage.containers[task.container]);
  const next = nextRun(service, cluster);
  const finishes = service.job || service.state.word === "complete";
  const share = finishes ? service.completed / service.completions : service.running / service.desired;
  return h(
    "tr",
    { key: service.id },
    cell("strong", h("a", { href: serviceLink(service) }, service.name)),
    cell("", status(state), next && h("small", { class: "wide", title: service.schedule?.expression ?? "" }, `next run ${next}`)),
    cell(
      "",
      h(
        "span",
        { class: "replicas" },
        bar((!cluster.outdated && share) || 0, state.tone),
        replicas(service, cluster),
        service.mode === "global" && h("small", null, "global"),
      ),
    ),
    cell("mono wide", image(service.image)),
    cell("mono wide", h("p", { class: "urls" }, urls(cluster.routesOfService.get(service.name) ?? [], 1)), service.ports),
    cell("number wide", percent(sum(loads.map((load) => load?.cpu)))),
    cell("number wide", bytes(sum(loads.map((load) => load?.memoryBytes)))),
  );
}

/** @param {ViewProps & { only?: Service[] }} props `only`: those of one stack. */
export function Services(props) {
  const { cluster, query, only } = props;
  const found = (only ?? cluster.services).filter((service) =>
    matches(query, [
      service.name,
      image(service.image),
      service.mode,
      service.ports,
      ...(cluster.routesOfService.get(service.name) ?? []).map(routeUrl),
      serviceState(service, props).word,
      ...pairs(service.labels),
    ]),
  );
  const [shown, more] = usePaged(
    found.sort(
      (a, b) => byName(stackOf(a), stackOf(b)) || worstFirst(serviceState(a, props), serviceState(b, props)) || byName(a.name, b.name),
    ),
    100,
  );
  const stacks = groupBy(shown, stackOf);
  const rows = [...stacks].flatMap(([stack, services]) => [
    stack &&
      !only &&
      h(
        "tr",
        { key: `stack ${stack}`, class: "subheading" },
        h("th", { colSpan: HEADINGS.length, scope: "rowgroup" }, h("a", { href: stackLink(stack) }, `Stack ${stack}`)),
      ),
    ...services.map((service) => row(service, props)),
  ]);
  const none =
    cluster.services.length > 0
      ? "No service matches the search."
      : "There are no services. Deploy some with `rconctl stack deploy -c compose.yaml NAME`.";
  return section(
    "Services",
    h("span", { class: "muted" }, count(found.length, "service")),
    found.length > 0 ? table(HEADINGS, rows, more) : empty(none),
  );
}
