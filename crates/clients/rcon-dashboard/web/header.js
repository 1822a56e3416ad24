// The bar at the top: views, search, the state of the connection, the theme, and their keys.

import { icon, status } from "./components.js";
import { useEffect, useLayoutEffect, useRef, useState } from "./vendor/hooks.js";
import { h } from "./vendor/preact.js";

/** Path and name. The keys 1 to 7 lead to them. */
const TABS = [
  ["", "Overview"],
  ["services", "Services"],
  ["network", "Network"],
  ["events", "Events"],
  ["routes", "Routes"],
  ["containers", "Containers"],
  ["volumes", "Volumes"],
];

/** Follows the system's theme until the returned function is called. */
function useTheme() {
  const [theme, setTheme] = useState(localStorage.getItem("theme") ?? "");
  useLayoutEffect(() => {
    document.documentElement.style.colorScheme = theme;
    localStorage.setItem("theme", theme);
    dispatchEvent(new Event("themechange"));
  }, [theme]);
  return () => setTheme((chosen) => ((chosen ? chosen === "dark" : matchMedia("(prefers-color-scheme: dark)").matches) ? "light" : "dark"));
}

/**
 * @param {import("./api.js").StreamState} state @param {Cluster | null} cluster
 * @returns {{ word: string, tone: Tone }}
 */
function connection(state, cluster) {
  if (state === "unauthorised") return { word: "Signed out", tone: "plain" };
  if (state === "lost" || cluster?.status === "disconnected") return { word: "Reconnecting", tone: "bad" };
  if (state === "paused" || !cluster || cluster.status === "connecting") return { word: "Connecting", tone: "plain" };
  return cluster.error ? { word: "No quorum", tone: "bad" } : { word: "Live", tone: "good" };
}

/**
 * @param {object} props
 * @param {string} props.tab
 * @param {import("./api.js").StreamState} props.state
 * @param {Cluster | null} props.cluster
 * @param {Problem[]} props.problems
 * @param {string} props.search
 * @param {(text: string) => void} props.setSearch
 * @param {boolean} props.bare Whether there is no cluster to navigate.
 */
export function Header({ tab, state, cluster, problems, search, setSearch, bare }) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const switchTheme = useTheme();
  useEffect(() => {
    const pressed = (/** @type {KeyboardEvent} */ event) => {
      if (event.ctrlKey || event.metaKey || event.altKey) return;
      const target = TABS[Number(event.key) - 1];
      if (event.key === "Escape" && event.target === input.current) {
        setSearch("");
        input.current?.blur();
      } else if (event.target instanceof Element && event.target.matches("select, input:not([type=checkbox])")) return;
      else if (event.key === "/") input.current?.focus();
      else if (event.key === "t") switchTheme();
      else if (target) location.hash = `#/${target[0]}`;
      else return;
      event.preventDefault();
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);

  const tone = problems[0]?.severity === "error" ? "bad" : "warn";
  const tabs = TABS.map(([path, name], at) =>
    h(
      "a",
      {
        href: `#/${path}`,
        "aria-current": path === tab ? "page" : undefined,
        "aria-keyshortcuts": String(at + 1),
        title: `Key: ${at + 1}`,
      },
      name,
      at === 0 && problems.length > 0 && h("span", { class: `counter ${tone}`, title: "Problems" }, problems.length),
    ),
  );
  const onInput = () => setSearch(input.current?.value ?? "");
  const field = h("input", { ref: input, type: "search", placeholder: "Search", "aria-label": "Search this view", value: search, onInput });
  const host = cluster?.host.name && h("span", { class: "host", title: `Connected to rcond ${cluster.host.version}` }, cluster.host.name);
  return h(
    "header",
    { class: "top" },
    h("div", { class: "brand" }, h("img", { src: "/icon.svg", alt: "", width: 24, height: 24 }), h("strong", null, "rcon"), host),
    !bare && h("nav", { "aria-label": "Views" }, tabs),
    !bare && h("label", { class: "search" }, icon("search"), field, h("kbd", null, "/")),
    h("span", { class: "connection", role: "status" }, status(connection(state, cluster))),
    h(
      "button",
      { class: "theme", onClick: switchTheme, "aria-label": "Switch between light and dark", title: "Light or dark. Key: t" },
      icon("theme"),
    ),
  );
}
