// One stack: its URLs, its problems, its services, its releases, and when each service was last changed.

import { useStream } from "../api.js";
import { cell, empty, facts, Problems, section, status, table, urls, usePaged } from "../components.js";
import { ago, image, reported, sentence, UNKNOWN } from "../format.js";
import { matches, serviceLink, stackOf } from "../model.js";
import { LINKS } from "../service/settings.js";
import { useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { Services } from "./services.js";

const HEADINGS = ["Changed", "Service", "Image|wide", "Last update"];
const RELEASE_HEADINGS = ["Release", "Started", "Action", "Author|wide", "Commit|wide", "Created or updated", "Removed", "Verdict"];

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

/** @param {Release["changed"]} services */
function listed({ names, total }) {
  return total > names.length ? `${names.join(", ")} and ${total - names.length} more` : names.join(", ") || UNKNOWN;
}

/** @param {{ name: string }} props */
function Releases({ name }) {
  const [releases, setReleases] = useState(/** @type {Release[]} */ ([]));
  useStream(`/api/stacks/${name}`, { releases: setReleases });
  const rows = releases.map(({ number, timeMs, action, author, commit, changed, removed, verdict, reason }) =>
    h(
      "tr",
      { key: number },
      cell("muted", number),
      cell("muted nowrap", h("time", { title: new Date(timeMs).toString() }, ago(timeMs))),
      cell("strong", action),
      cell("name wide", author || UNKNOWN),
      cell("mono wide", commit.replace(/^([0-9a-f]{12})[0-9a-f]*/, "$1") || UNKNOWN),
      cell("name", listed(changed)),
      cell("name", listed(removed)),
      cell("name", status(verdict), reason && h("div", { class: "muted" }, reason)),
    ),
  );
  return rows.length > 0 ? section("Releases", null, table(RELEASE_HEADINGS, rows)) : null;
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
  const own = problems.filter((problem) =>
    services.some(({ name }) => name === problem.service || problem.affectedServices.includes(name)),
  );
  const routes = services.flatMap((service) => cluster.routesOfService.get(service.name) ?? []);
  return h(
    Fragment,
    null,
    h("header", { class: "service-header" }, h("h1", null, `Stack ${stackOf(services[0])}`), facts([["URLs", urls(routes, LINKS)]])),
    own.length > 0 && h(Problems, { problems: own, linked: true }),
    h(Services, { ...props, only: services }),
    h(Releases, { name, key: name }),
    shown.length > 0 && section("Latest changes", null, table(HEADINGS, shown.map(changeRow), more)),
  );
}
