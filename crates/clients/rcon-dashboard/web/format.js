// Numbers, times and names as text.

/** Shown for a value that is not known. */
export const UNKNOWN = "–";

/** @param {number} value @param {number} base @param {string[]} units */
function scaled(value, base, units) {
  const power = Math.max(0, Math.min(Math.floor(Math.log(value) / Math.log(base)), units.length - 1));
  const number = value / base ** power;
  return `${Number(number.toFixed(power === 0 || number >= 100 ? 0 : 1))} ${units[power]}`;
}

/** @param {number | null | undefined} value */
export function bytes(value) {
  return value == null ? UNKNOWN : scaled(value, 1024, ["B", "KiB", "MiB", "GiB", "TiB"]);
}

/** @param {number | null | undefined} bytesPerSecond */
export function rate(bytesPerSecond) {
  return bytesPerSecond == null ? UNKNOWN : scaled(bytesPerSecond, 1000, ["B/s", "kB/s", "MB/s", "GB/s"]);
}

/** @param {number | null | undefined} share 1 is 100%. */
export function percent(share) {
  return share == null ? UNKNOWN : `${Number((share * 100).toFixed(share < 0.1 ? 1 : 0))}%`;
}

/** @param {number | null} microseconds */
export function milliseconds(microseconds) {
  return microseconds == null ? UNKNOWN : `${(microseconds / 1000).toFixed(microseconds < 10_000 ? 2 : 0)} ms`;
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** @param {number} timeMs 0 if it is not known. */
export function ago(timeMs) {
  return timeMs ? `${duration(Date.now() - timeMs)} ago` : UNKNOWN;
}

/** A time that may be ahead. @param {number} timeMs */
export function relative(timeMs) {
  return timeMs > Date.now() ? `in ${duration(timeMs - Date.now())}` : ago(timeMs);
}

/** The local time of day. @param {number} timeMs */
export function clock(timeMs) {
  return new Date(timeMs).toTimeString().slice(0, 8);
}

/** @param {number} number @param {string} noun */
export function count(number, noun) {
  return `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
}

/** An image without the digest that its tag is pinned to. @param {string} reference */
export function image(reference) {
  return reference.replace(/(:[^/@]+)@sha256:\w+$/, "$1").replace(/(sha256:\w{12})\w+$/, "$1");
}

/** @param {Record<string, string>} labels */
export function pairs(labels) {
  return Object.entries(labels).map(([key, value]) => `${key}=${value}`);
}

/**
 * An error, with the names that it has in backticks put in quotes. It may hold a container's output, so no part of it may look like a
 * command to run; that of a health check stays as it is.
 * @param {string} text
 */
export function reported(text) {
  return text.replace(/unhealthy container: .*|`([^`]*)`/gs, (output, name) => (name === undefined ? output : `“${name}”`));
}

/** @param {string} text */
export function sentence(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
