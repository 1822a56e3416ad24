// One service: its replicas and update, its usage, its tasks and its logs.

import { useStream } from "../api.js";
import { badge, empty, Problems } from "../components.js";
import { ago, bytes, count, percent, reported, sentence } from "../format.js";
import { groupBy, replicas } from "../model.js";
import { isRolling, serviceState, taskState } from "../states.js";
import { useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { append, Logs } from "./logs.js";
import { Plot } from "./plot.js";
import { Policy } from "./policy.js";
import { settings } from "./settings.js";
import { Tasks } from "./tasks.js";

/** More replicas than this are drawn as shares of a bar. */
const SQUARES = 120;

/** One mark for each unfinished task, so that an update can be watched as it rolls. @param {Service} service @param {Index} cluster */
function rollout(service, cluster) {
  const marks = (cluster.tasksOfService.get(service.id) ?? [])
    .filter((task) => !task.finished)
    .map((task) => {
      const { word, tone } = taskState(task, cluster);
      if (word === "running" && !task.current) return { task, word: "previous version", kind: "old" };
      // The next attempt of a crash loop is no progress.
      return { task, word, kind: tone === "info" && service.state.word === "failing" ? "bad" : tone };
    });
  const groups = [...groupBy(marks, (mark) => mark.word)];
  const squares =
    marks.length > SQUARES
      ? groups.map(([key, group]) => h("span", { key, class: group[0].kind, style: { flexGrow: group.length } }))
      : marks.map(({ task, word, kind }) => h("span", { key: task.id, class: kind, title: `${task.name}: ${word}` }));
  const legend = groups.map(([key, group]) => h("span", { key, class: `status ${group[0].kind}` }, `${group.length} ${key}`));
  // A completed update says nothing about the replicas now.
  const { update } = service;
  const progress =
    isRolling(service) && `${service.upToDate} of ${count(service.desired, "task")} replaced, started ${ago(update?.startedMs ?? 0)}`;
  return h(
    "div",
    { class: "card rollout" },
    h("header", null, h("h2", null, "Replicas"), h("strong", null, replicas(service, cluster)), h("div", { class: "legend" }, legend)),
    h("div", { class: "squares", "aria-hidden": true }, squares),
    h(
      "p",
      { class: "muted" },
      update && update.state !== "completed"
        ? `${sentence(reported(update.message || update.state))}${progress ? `: ${progress}` : ""}`
        : `Last changed ${ago(service.updatedMs)}`,
    ),
  );
}

/** @param {ViewProps & { service: Service }} props */
function Details(props) {
  const { service, cluster, problems, query } = props;
  const [points, setPoints] = useState(/** @type {Point[]} */ ([]));
  const [lines, setLines] = useState(/** @type {import("./logs.js").NumberedLine[]} */ ([]));
  const [policy, setPolicy] = useState(/** @type {ServicePolicy | null} */ (null));
  const [only, setOnly] = useState("");
  useStream(`/api/services/${service.id}${only && `/${only}`}`, {
    state: (state) => state === "open" && setLines([]),
    history: setPoints,
    policy: setPolicy,
    logs: (batch) => setLines((known) => append(known, batch)),
  });
  const state = serviceState(service, props);
  // The error and the logs of a failing service matter more than its plots.
  const isFailing = state.tone === "bad";
  // CPU use needs two samples of one container, which tasks that exit at once never have.
  const plots =
    points.some((point) => point.cpu !== null) &&
    h(
      "div",
      { class: "plots" },
      h(Plot, { title: "CPU", note: "all tasks; 100% is one processor", points, field: "cpu", format: percent }),
      h(Plot, { title: "Memory", note: "all tasks", points, field: "memoryBytes", format: bytes }),
    );
  const tasks = cluster.tasksOfService.get(service.id) ?? [];
  const own = problems.filter((problem) => problem.service === service.name || problem.affectedServices.includes(service.name));
  return h(
    Fragment,
    null,
    h(
      "header",
      { class: "service-header" },
      h("h1", null, service.name),
      badge(state.tone, state.word),
      badge("plain", service.mode.replace("-", " ")),
      settings(service, cluster),
    ),
    own.length > 0 && h(Problems, { problems: own }),
    rollout(service, cluster),
    !isFailing && plots,
    h(Tasks, { ...props, tasks, shownRemedies: own.map((problem) => problem.remedy) }),
    policy && h(Policy, { policy, name: service.name, query, outdated: cluster.outdated }),
    h(Logs, { lines, query, only, setOnly, cluster, tasks }),
    isFailing && plots,
  );
}

/** @param {ViewProps & { name: string }} props */
export function ServiceView(props) {
  const service = props.cluster.services.find((known) => known.name === props.name);
  return service ? h(Details, { ...props, service, key: service.id }) : empty(`There is no service ${props.name}.`);
}
