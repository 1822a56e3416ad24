// The allow lists of a service, and the connections to and from it that a list has denied.

import { badge, cell, empty, facts, gaps, prose, section, status, table, usePaged } from "../components.js";
import { ago } from "../format.js";
import { matches } from "../model.js";
import { h } from "../vendor/preact.js";

const HEADINGS = ["Source", "Destination", "Port", "Outcome", "Packets|number", "List|wide", "Last seen|wide"];

/** @param {string[] | null} entries @param {string} absent What is allowed without the list. */
function list(entries, absent) {
  if (entries === null) return absent;
  return entries.length > 0 ? entries.join(", ") : "nothing";
}

/** @param {Denial} denial */
function row(denial) {
  return h(
    "tr",
    null,
    cell("strong", denial.source),
    cell("strong", denial.destination),
    cell("mono", denial.port),
    cell("", status(denial.mode === "audit" ? { word: "passed in audit", tone: "warn" } : { word: "denied", tone: "bad" })),
    cell("number", denial.packets),
    cell("mono wide", denial.list),
    cell("muted nowrap wide", ago(denial.lastMs)),
  );
}

/** Shows nothing for a service that no list concerns. @param {{ policy: ServicePolicy, name: string, query: string, outdated: boolean }} props */
export function Policy({ policy, name, query, outdated }) {
  const { allowFrom, allowTo, denyingNetworks, denials } = policy;
  const found = denials.filter((denial) => !query || matches(query, [denial.source, denial.destination, denial.port]));
  const [shown, more] = usePaged(found, 10);
  if (!allowFrom && !allowTo && denyingNetworks.length === 0 && denials.length === 0) return null;
  const withoutList = denyingNetworks.length > 0 ? `nothing on ${denyingNetworks.join(", ")} (policy=deny)` : "any container";
  return section(
    "Network policy",
    policy.audit && badge("warn", "audit mode"),
    facts([
      ["Allow from", list(allowFrom, withoutList)],
      ["Allow to", list(allowTo, "any address")],
    ]),
    gaps(outdated ? ["Later denials and changes of the lists are unknown."] : policy.gaps),
    found.length > 0
      ? table(HEADINGS, shown.map(row), more)
      : empty(denials.length > 0 ? "No denial matches the search." : "No denials were reported."),
    denials.length > 0 &&
      h("p", { class: "muted footnote" }, prose(`\`rconctl network denied --suggest ${name}\` prints the missing entries.`)),
  );
}
