// The tasks of a service, with why each is pending or has failed.

import { cell, checkbox, empty, prose, section, status, table, usePaged } from "../components.js";
import { ago, bytes, image, percent, sentence, UNKNOWN } from "../format.js";
import { groupBy, matches, taskState } from "../model.js";
import { useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";

const HEADINGS = ["Task", "Node", "State", "Since|wide", "Image|wide", "CPU|number wide", "Memory|number wide"];

/**
 * The tasks of one slot that matter now: the newest, the unfinished, and the last failure while nothing runs in its place.
 * @param {Task[]} slot Newest first.
 */
function relevant(slot) {
  const failure = slot[0].state !== "running" && slot.find((task) => task.finished);
  return slot.filter((task, at) => at === 0 || !task.finished || (task === failure && task.error));
}

/** @param {Task} task @param {ViewProps} props */
function rows(task, { cluster, usage }) {
  const state = taskState(task, cluster);
  const load = usage.containers[task.container];
  const why = task.error && [
    h("span", null, prose(sentence(task.error))),
    task.hint && h("span", { class: "muted" }, prose(sentence(task.hint))),
  ];
  return [
    h(
      "tr",
      { key: task.id, class: task.finished ? "finished" : "" },
      cell("strong", task.name, h("small", { class: "mono wide" }, task.id.slice(0, 12))),
      cell("", cluster.node.get(task.node)?.name ?? UNKNOWN),
      cell("", status(state)),
      cell("muted nowrap wide", ago(task.sinceMs)),
      cell("mono wide", image(task.image), !task.current && !task.finished && h("small", null, "previous version")),
      cell("number wide", percent(load?.cpu)),
      cell("number wide", bytes(load?.memoryBytes)),
    ),
    why && h("tr", { key: `why ${task.id}`, class: `why ${state.tone}` }, h("td", { colSpan: HEADINGS.length }, h("p", null, why))),
  ];
}

/** @param {ViewProps & { service: Service }} props */
export function Tasks(props) {
  const { cluster, service, query } = props;
  const [withHistory, setWithHistory] = useState(false);
  const all = cluster.tasksOfService.get(service.id) ?? [];
  const tasks = withHistory ? all : [...groupBy(all, (task) => task.name).values()].flatMap(relevant);
  const isFound = (/** @type {Task} */ task) =>
    matches(query, [task.name, task.id, cluster.node.get(task.node)?.name ?? "", taskState(task, cluster).word, task.error]);
  const found = query ? tasks.filter(isFound) : tasks;
  // Where not all fit, those with an error must.
  const [shown, more] = usePaged(found.length > 20 ? found.toSorted((a, b) => Number(!a.error) - Number(!b.error)) : found, 20);
  const list = table(
    HEADINGS,
    shown.flatMap((task) => rows(task, props)),
    more,
  );
  return section(
    "Tasks",
    checkbox("Earlier tasks", withHistory, setWithHistory),
    found.length > 0 ? list : empty(query ? "No task matches the search." : "No tasks."),
  );
}
