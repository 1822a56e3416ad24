// The form that runs `rconctl network doctor` between two ends, and its verdict.

import { examine } from "../api.js";
import { icon, prose } from "../components.js";
import { sentence } from "../format.js";
import { useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";

/** Names that a field suggests. */
const SUGGESTIONS = 50;
const MARKS = /** @type {const} */ ({ ok: ["good", "check"], bad: ["bad", "cross"], skipped: ["plain", "dash"] });

/** Without the ids at the end of tasks' names. @param {string} text */
const short = (text) => text.replace(/\.[0-9a-z]{25}`/g, "`");

/** @param {Verdict} verdict @param {number} at */
function show({ code, text, hint, checks }, at) {
  const [tone, mark] = MARKS[code === "ok" ? "ok" : "bad"];
  const items = checks.map(({ what, outcome, detail }) =>
    h(
      "li",
      { class: MARKS[outcome][0] },
      h("span", { role: "img", "aria-label": outcome }, icon(MARKS[outcome][1])),
      h("b", null, what),
      h("span", null, short(detail).replaceAll("`", "")),
    ),
  );
  return h(
    "div",
    { class: `verdict ${tone}` },
    h("p", { class: "outcome" }, icon(mark), h("span", null, prose(short(text)))),
    hint && h("p", { class: "remedy" }, prose(sentence(hint))),
    items.length > 0 &&
      h("details", { open: at === 0 && code !== "ok" }, h("summary", null, `${items.length} checks`), h("ul", null, items)),
  );
}

/**
 * @param {object} props
 * @param {string[]} props.ends From and to.
 * @param {(ends: string[]) => void} props.setEnds
 * @param {Map<string, string>} props.names What can be chosen, and what the doctor knows it by.
 */
export function Doctor({ ends, setEnds, names }) {
  const [result, setResult] = useState(/** @type {Verdict[] | Message | "running" | null} */ (null));
  const onSubmit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    if (result === "running") return;
    setResult("running");
    const [from, to] = ends.map((end) => names.get(end.trim()) ?? end.trim());
    setResult(await examine(from, to));
  };
  const fields = ["From", "To"].map((label, at) => {
    const onInput = (/** @type {Event} */ event) => setEnds(ends.with(at, /** @type {HTMLInputElement} */ (event.target).value));
    const placeholder = at === 0 ? "node or container" : "node, container or service";
    const suggestions = [...names.keys()].filter((name) => name.includes(ends[at])).slice(0, SUGGESTIONS);
    return h(
      "label",
      null,
      h("span", null, label),
      h("input", { name: label, list: label, value: ends[at], onInput, placeholder, required: true, maxLength: 256, autocomplete: "off" }),
      h(
        "datalist",
        { id: label },
        suggestions.map((value) => h("option", { key: value, value })),
      ),
    );
  });
  const outcome =
    result === null
      ? h("p", { class: "muted" }, "Choose two ends here or in the graph. The doctor sends probes between them.")
      : result === "running"
        ? h("p", { class: "muted" }, "Sending probes…")
        : Array.isArray(result)
          ? result.map(show)
          : show({ ...result, code: "error", checks: [] }, 0);
  return h(
    "form",
    { class: "card doctor", onSubmit },
    h("h2", null, "Network doctor"),
    fields,
    h("button", { class: "primary", "aria-busy": result === "running" }, "Check the path"),
    h("div", { "aria-live": "polite" }, outcome),
  );
}
