// One stack: its URLs, its problems, its services, its deploys, and when each service was last changed.

import { useStream } from "../api.js";
import { cell, empty, facts, Problems, section, table, urls, usePaged } from "../components.js";
import { ago, image, reported, sentence, UNKNOWN } from "../format.js";
import { matches, serviceLink, stackOf } from "../model.js";
import { LINKS } from "../service/settings.js";
import { useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { Services } from "./services.js";

const HEADINGS = ["Changed", "Service", "Image|wide", "Last update"];

/** @param {Service} service */
function changeRow(service) {
  const { id, name, update, updatedMs } = service;
  return h(
    "tr",
    { key: id },
    cell("muted nowrap", h("time", { title: new Date(updatedMs).toString() }, ago(updatedMs))),
    cell("strong", h("a", { href: serviceLink(service) }, name)),
    cell("mono wide", image(service.image)),
    cell("fill", update ? sentence(reported(update.message || update.state)) : UNKNOWN),
  );
}

/** @param {Deploy["changed"]} services */
function listed({ names, total }) {
  return total > names.length ? `${names.join(", ")} and ${total - names.length} more` : names.join(", ") || UNKNOWN;
}

/** @param {{ name: string }} props */
function Deploys({ name }) {
  const [deploys, setDeploys] = useState(/** @type {Deploy[]} */ ([]));
  useStream(`/api/stacks/${name}`, { deploys: setDeploys });
  const rows = deploys.map(({ timeMs, rollback, changed, removed }) =>
    h(
      "tr",
      null,
      cell("muted nowrap", h("time", { title: new Date(timeMs).toString() }, ago(timeMs))),
      cell("strong", rollback ? "Rollback" : "Deploy"),
      cell("name", listed(changed)),
      cell("name", listed(removed)),
    ),
  );
  return rows.length > 0 ? section("Deploys", null, table(["Started", "Action", "Created or updated", "Removed"], rows)) : null;
}

/** @param {ViewProps & { name: string }} props `name`: as it is in the address. */
export function StackView(props) {
  const { cluster, problems, query, name } = props;
  const services = cluster.services.filter((service) => name && encodeURIComponent(stackOf(service)) === name);
  const changed = services
    .filter((service) => matches(query, [service.name, image(service.image)]))
    .sort((a, b) => b.updatedMs - a.updatedMs);
  const [shown, more] = usePaged(changed, 20);
  if (services.length === 0) return empty(`There is no stack ${name}.`);
  const own = problems.filter((problem) => services.some((service) => service.name === problem.service));
  const routes = services.flatMap((service) => cluster.routesOfService.get(service.name) ?? []);
  return h(
    Fragment,
    null,
    h("header", { class: "service-header" }, h("h1", null, `Stack ${stackOf(services[0])}`), facts([["URLs", urls(routes, LINKS)]])),
    own.length > 0 && h(Problems, { problems: own, linked: true }),
    h(Services, { ...props, only: services }),
    h(Deploys, { name, key: name }),
    shown.length > 0 && section("Latest changes", null, table(HEADINGS, shown.map(changeRow), more)),
  );
}
