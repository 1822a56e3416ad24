// The routes of all services, and their certificates.

import { cell, empty, prose, section, status, table, usePaged } from "../components.js";
import { count, duration, sentence, UNKNOWN } from "../format.js";
import { matches } from "../model.js";
import { Fragment, h } from "../vendor/preact.js";

const ROUTE_HEADINGS = ["Route", "Status", "Service|wide", "Port|number wide", "Tasks|number wide", "Certificate expires|wide"];
const CERTIFICATE_HEADINGS = ["Certificate", "Status", "Source|wide", "Hosts|wide", "Issuer|wide", "Expires|wide"];

/** @param {number} timeMs 0 without a certificate. */
function expiry(timeMs) {
  if (!timeMs) return UNKNOWN;
  const left = timeMs - Date.now();
  return h("time", { title: new Date(timeMs).toISOString() }, left > 0 ? `in ${duration(left)}` : `${duration(-left)} ago`);
}

/** @param {Route} route @returns {{ word: string, tone: Tone }} */
function routeState({ tls, tasks, expiresMs, problem }) {
  const works = tasks > 0 && (!tls || expiresMs > Date.now());
  if (problem) return works ? { word: "degraded", tone: "warn" } : { word: "failing", tone: "bad" };
  return works ? { word: "serving", tone: "good" } : { word: "pending", tone: "info" };
}

/** @param {Certificate} certificate @returns {{ word: string, tone: Tone }} */
function certificateState({ state, problem }) {
  if (state === "valid") return { word: state, tone: problem ? "warn" : "good" };
  return { word: state, tone: state === "pending" ? "info" : problem ? "bad" : "plain" };
}

/** @param {{ problem: string, hint: string }} found */
function explanation({ problem, hint }) {
  return problem && h("p", { class: "explanation" }, prose(`${sentence(problem)}. ${sentence(hint)}.`));
}

/** @param {Route} route */
function routeRow(route) {
  return h(
    "tr",
    { key: route.location },
    cell("name", h("span", { class: "mono" }, `${route.tls ? "https" : "http"}://${route.location}`), explanation(route)),
    cell("", status(routeState(route))),
    cell("wide", h("a", { href: `#/services/${route.service}` }, route.service)),
    cell("number wide", route.port),
    cell("number wide", route.tasks),
    cell("wide", expiry(route.expiresMs)),
  );
}

/** @param {Certificate} certificate */
function certificateRow(certificate) {
  return h(
    "tr",
    { key: certificate.name },
    cell("name", h("span", { class: "mono" }, certificate.name), !certificate.routed && explanation(certificate)),
    cell("", status(certificateState(certificate))),
    cell("wide", certificate.source === "acme" ? "ACME" : "uploaded"),
    cell("name mono wide", certificate.hosts.join(", ") || UNKNOWN),
    cell("name wide", certificate.issuer || UNKNOWN),
    cell("wide", expiry(certificate.expiresMs)),
  );
}

/** @param {ViewProps} props */
export function Routes({ cluster, query }) {
  const routes = cluster.routes.filter((route) => matches(query, [route.location, route.service, routeState(route).word]));
  const certificates = cluster.certificates.filter(({ name, state, hosts }) => matches(query, [name, state, ...hosts]));
  const [shownRoutes, moreRoutes] = usePaged(routes, 100);
  const [shownCertificates, moreCertificates] = usePaged(certificates, 100);
  const none =
    cluster.routes.length > 0
      ? "No route matches the search."
      : "There are no routes. Add one with `rconctl service update --route-add HOST:PORT SERVICE`.";
  return h(
    Fragment,
    null,
    section(
      "Routes",
      h("span", { class: "muted" }, count(routes.length, "route")),
      routes.length > 0 ? table(ROUTE_HEADINGS, shownRoutes.map(routeRow), moreRoutes) : empty(none),
    ),
    certificates.length > 0 &&
      section(
        "Certificates",
        h("span", { class: "muted" }, count(certificates.length, "certificate")),
        table(CERTIFICATE_HEADINGS, shownCertificates.map(certificateRow), moreCertificates),
      ),
  );
}
