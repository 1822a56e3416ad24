// The page: signs in, follows the cluster's stream, and shows the view that the address names.

import { signIn, useStream } from "./api.js";
import { Header } from "./header.js";
import { index } from "./model.js";
import { NetworkView } from "./network/view.js";
import { ServiceView } from "./service/view.js";
import { useEffect, useLayoutEffect, useMemo, useState } from "./vendor/hooks.js";
import { Fragment, h, render } from "./vendor/preact.js";
import { Containers } from "./views/containers.js";
import { Events } from "./views/events.js";
import { NodeView } from "./views/node.js";
import { banner, notice } from "./views/notices.js";
import { Overview } from "./views/overview.js";
import { Routes } from "./views/routes.js";
import { Services } from "./views/services.js";
import { StackView } from "./views/stack.js";
import { TaskView } from "./views/task.js";
import { VolumesView } from "./views/volumes.js";

/** As many as the server keeps. */
const EVENTS = 1000;
/** @type {Usage} */
const NO_USAGE = { nodes: {}, containers: {}, standalone: {} };

function useCluster() {
  const [state, setState] = useState(/** @type {import("./api.js").StreamState} */ ("paused"));
  const [received, setReceived] = useState(/** @type {Cluster | null} */ (null));
  const [usage, setUsage] = useState(NO_USAGE);
  const [problems, setProblems] = useState(/** @type {Problem[] | null} */ (null));
  const [events, setEvents] = useState(/** @type {ClusterEvent[]} */ ([]));
  useStream("/api/cluster", {
    state: setState,
    cluster: setReceived,
    usage: setUsage,
    problems: setProblems,
    // A new stream repeats the events that the server has kept.
    events: (added) => setEvents((known) => [...known.filter((event) => event.number < added[0].number), ...added].slice(-EVENTS)),
  });
  const isLost = state === "lost" || received?.status === "disconnected";
  const cluster = useMemo(() => received && index(received, isLost), [received, isLost]);
  return { state, isLost, cluster, usage: isLost ? NO_USAGE : usage, problems: problems ?? [], isChecked: problems !== null, events };
}

/** The words of `#/services/web`. */
function useRoute() {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const changed = () => (location.hash.startsWith("#token=") ? location.reload() : setHash(location.hash));
    addEventListener("hashchange", changed);
    return () => removeEventListener("hashchange", changed);
  }, []);
  return hash.split("/").slice(1);
}

/** @param {string} tab @param {string} name @param {ViewProps} props */
function view(tab, name, props) {
  switch (tab) {
    case "services":
      return name ? h(ServiceView, { ...props, name, key: name }) : h(Services, props);
    case "stacks":
      return h(StackView, { ...props, name, key: name });
    case "network":
      return h(NetworkView, props);
    case "events":
      return h(Events, props);
    case "routes":
      return h(Routes, props);
    case "containers":
      return h(Containers, props);
    case "volumes":
      return h(VolumesView, props);
    case "nodes":
      return h(NodeView, { ...props, name, key: name });
    case "tasks":
      return h(TaskView, { ...props, name, key: name });
    default:
      return h(Overview, props);
  }
}

function App() {
  const { state, isLost, cluster, usage, problems, isChecked, events } = useCluster();
  const [tab = "", name = ""] = useRoute();
  const [search, setSearch] = useState("");
  useLayoutEffect(() => {
    setSearch("");
    scrollTo(0, 0);
  }, [tab, name]);
  const title = `${isLost ? "(?) " : problems.length ? `(${problems.length}) ` : ""}${cluster?.host.name ? `${cluster.host.name} · ` : ""}rcon`;
  useEffect(() => {
    document.title = title;
  }, [title]);

  const instead = notice(state, cluster);
  const warning = !instead && cluster && banner(state, cluster);
  const query = search.trim().toLowerCase();
  const content = instead ?? (cluster && view(tab, name, { cluster, usage, problems, isChecked, events, query }));
  return h(
    Fragment,
    null,
    h(Header, {
      tab: tab === "nodes" ? "" : tab === "tasks" || tab === "stacks" ? "services" : tab,
      state,
      cluster,
      problems,
      search,
      setSearch,
      bare: Boolean(instead),
    }),
    h("div", { class: "banners", role: "alert" }, warning),
    h("main", { class: isLost ? "stale" : "" }, content),
  );
}

await signIn();
render(h(App, null), /** @type {HTMLElement} */ (document.getElementById("app")));
