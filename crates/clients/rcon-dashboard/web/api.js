// Signing in, and requests to the server. Streams are read with fetch, because EventSource cannot send the session key as a header.

import { useEffect, useRef } from "./vendor/hooks.js";

/** The server sends a comment every 2 s. */
const SILENCE_MS = 10_000;
const RETRY_MS = 1000;

/**
 * `paused` while the page is hidden: a browser has only six connections to a server for all of its tabs.
 * @typedef {"open" | "paused" | "lost" | "unauthorised"} StreamState
 * @typedef {{ [Name in keyof Messages]?: (message: Messages[Name]) => void } & { state?: (state: StreamState) => void }} Handlers
 */

/** Exchanges the token in the address, if there is one, for a session key. Storage is separate for each port; cookies are not. */
export async function signIn() {
  const token = /^#token=(\w+)$/.exec(location.hash)?.[1];
  if (!token) return;
  history.replaceState(null, "", "#/");
  const response = await fetch("/api/session", { method: "POST", headers: { Authorization: `Bearer ${token}` } }).catch(() => null);
  // With a used token, a key from before may still be valid.
  if (response?.ok) localStorage.setItem("session", (await response.json()).session);
}

/** @param {string} path @param {RequestInit} options */
function request(path, options) {
  return fetch(path, { ...options, headers: { Authorization: `Bearer ${localStorage.getItem("session")}` } });
}

/** Parses JSON, with a visible mark for each character that is hidden or reorders the text after it. Logs have rules of their own. @param {string} json */
function parse(json) {
  return JSON.parse(json.replace(/(\\[^ub])|\\u00[01].|\\b|[\p{Cc}\p{Bidi_Control}]/gu, (_, kept) => kept ?? "\ufffd"));
}

/**
 * Asks the network doctor.
 * @param {string} from @param {string} to
 * @returns {Promise<Verdict[] | Message>}
 */
export async function examine(from, to) {
  try {
    return parse(await (await request("/api/doctor", { method: "POST", body: JSON.stringify({ from, to }) })).text());
  } catch {
    return { text: "The request failed.", hint: "Check that `rconctl dashboard` still runs, and that both names are short." };
  }
}

/**
 * Keeps a stream open while the component is shown. After each `open`, the server sends everything again.
 * @param {string} path @param {Handlers} handlers
 */
export function useStream(path, handlers) {
  const latest = useRef(handlers);
  latest.current = handlers;
  useEffect(() => {
    let abort = new AbortController();
    const restart = () => {
      abort.abort();
      abort = new AbortController();
      if (document.hidden) latest.current.state?.("paused");
      else follow(path, latest, abort.signal);
    };
    restart();
    document.addEventListener("visibilitychange", restart);
    return () => {
      document.removeEventListener("visibilitychange", restart);
      abort.abort();
    };
  }, [path]);
}

/** @param {string} path @param {{ current: Handlers }} handlers @param {AbortSignal} stop */
async function follow(path, handlers, stop) {
  while (!stop.aborted) {
    const state = await read(path, handlers, stop).catch(() => /** @type {const} */ ("lost"));
    if (stop.aborted) return;
    handlers.current.state?.(state);
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

/**
 * Reads one response to its end.
 * @param {string} path @param {{ current: Handlers }} handlers @param {AbortSignal} stop
 * @returns {Promise<StreamState>}
 */
async function read(path, handlers, stop) {
  const silence = new AbortController();
  let watchdog = setTimeout(() => silence.abort(), SILENCE_MS);
  try {
    const response = await request(path, { signal: AbortSignal.any([stop, silence.signal]) });
    if (!response.ok || !response.body) return response.status === 401 ? "unauthorised" : "lost";
    handlers.current.state?.("open");
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let chunk = await reader.read(); !chunk.done && !stop.aborted; chunk = await reader.read()) {
      clearTimeout(watchdog);
      watchdog = setTimeout(() => silence.abort(), SILENCE_MS);
      const messages = (rest + chunk.value).split("\n\n");
      rest = messages.pop() ?? "";
      for (const message of messages) {
        const [, name, data] = /^event: ?(\w+)\ndata: ?(.*)$/s.exec(message) ?? [];
        if (name) handlers.current[/** @type {keyof Messages} */ (name)]?.(name === "logs" ? JSON.parse(data) : parse(data));
      }
    }
    return "lost";
  } finally {
    clearTimeout(watchdog);
    silence.abort();
  }
}
