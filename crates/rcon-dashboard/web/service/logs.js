// The live log of a service. It follows the end unless the reader has scrolled up.

import { section, select } from "../components.js";
import { clock } from "../format.js";
import { matches } from "../model.js";
import { useLayoutEffect, useMemo, useRef } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";

/** Lines that the page keeps. */
const LINES = 1000;
/** Tasks that can be chosen; the search narrows a longer list. */
const CHOICES = 200;

/** @typedef {LogLine & { key: number }} NumberedLine */

let nextKey = 0;

/** Drops colour codes, and makes other control characters visible. @param {string} text */
function printable(text) {
  return text.replace(/\p{Cc}\[[\d;]*m/gu, "").replace(/[^\P{Cc}\t]|\p{Bidi_Control}/gu, "\ufffd");
}

/**
 * The newest lines in the order of their times.
 * @param {NumberedLine[]} known @param {LogLine[]} lines
 */
export function append(known, lines) {
  const added = lines.map((line) => ({ ...line, text: printable(line.text), key: nextKey++ }));
  return [...known, ...added].sort((a, b) => a.timeMs - b.timeMs).slice(-LINES);
}

/** @param {{ lines: NumberedLine[], query: string, tasks: Task[], only: string, setOnly: (task: string) => void }} props */
export function Logs({ lines, query, tasks, only, setOnly }) {
  const box = useRef(/** @type {HTMLDivElement | null} */ (null));
  const atEnd = useRef(true);
  const onScroll = () => {
    if (box.current) atEnd.current = box.current.scrollHeight - box.current.scrollTop - box.current.clientHeight < 24;
  };
  const rows = useMemo(() => {
    const row = (/** @type {NumberedLine} */ line) =>
      h(
        "p",
        { key: line.key, class: line.source },
        h("time", null, clock(line.timeMs)),
        h("b", null, line.task),
        h("span", null, line.text),
      );
    return lines.filter((line) => matches(query, [line.task, line.text])).map(row);
  }, [lines, query]);
  useLayoutEffect(() => {
    if (atEnd.current) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [rows]);

  const isOffered = (/** @type {Task} */ task) =>
    task.hasLog && (task.id === only || tasks.length <= CHOICES || matches(query, [task.name]));
  /** @type {[string, string][]} */
  const choices = tasks
    .filter(isOffered)
    .slice(0, CHOICES)
    .map((task) => [task.id, `${task.name} (${task.state}, ${task.id.slice(0, 6)})`]);
  const content = rows.length > 0 ? rows : h("p", { class: "notice" }, lines.length > 0 ? "No line matches the search." : "No output yet.");
  return section(
    "Logs",
    select("Of", only, [["", tasks.length > 32 ? "the first 32 tasks" : "all tasks"], ...choices], setOnly),
    h("div", { class: "card log", ref: box, onScroll, tabIndex: 0, role: "region", "aria-label": "Log lines" }, content),
  );
}
