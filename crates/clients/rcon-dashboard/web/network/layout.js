// Where hosts and containers are drawn. The same input gives the same places, so nothing moves unless the cluster changes.

import { packEnclose, packSiblings } from "../vendor/d3-hierarchy.js";

/** Up to this many hosts are on a ring, where no link passes through a host. More are packed. */
export const RING = 12;
/** The room below a host for its name. */
const CAPTION = 34;

/** @typedef {{ x: number, y: number, r: number }} Circle */

/** @type {Map<number, Circle[]>} */
const packings = new Map();

/** `count` equal circles that fill the unit circle. @param {number} count */
function packed(count) {
  let circles = packings.get(count);
  if (!circles) {
    const loose = packSiblings(Array.from({ length: count }, () => ({ r: 1 })));
    const whole = count > 0 ? packEnclose(loose) : { x: 0, y: 0, r: 1 };
    circles = loose.map(({ x, y }) => ({ x: (x - whole.x) / whole.r, y: (y - whole.y) / whole.r, r: 1 / whole.r }));
    packings.set(count, circles);
  }
  return circles;
}

/**
 * @param {number} count @param {number} width
 * @param {number} labelWidth The label of a vertical link must fit beside the edge.
 * @returns {{ height: number, circles: Circle[] }}
 */
export function placeHosts(count, width, labelWidth) {
  if (count > RING) {
    const radius = Math.min(width, 760) / 2 - 8;
    const circles = packed(count).map(({ x, y, r }) => ({ x: width / 2 + x * radius, y: radius + 8 + y * radius, r: r * radius * 0.86 }));
    return { height: 2 * radius + 16, circles };
  }
  const height = count <= 2 ? 280 : count <= 4 ? 500 : 600;
  const r = Math.min(count <= 6 ? 54 : 38, width / (count <= 4 ? 9 : 12));
  const angles = Array.from({ length: count }, (_, at) => 2 * Math.PI * ((at - (count % 2 ? 0 : 0.5)) / count - 0.25));
  const reach = Math.min(width / 2 - Math.max(r, labelWidth / 2) - 14, 340);
  const xs = stretch(angles.map(Math.cos), width / 2 - reach, width / 2 + reach);
  const ys = stretch(angles.map(Math.sin), r + CAPTION + 12, height - r - CAPTION - 12);
  return { height, circles: angles.map((_, at) => ({ x: xs[at], y: ys[at], r })) };
}

/** Maps the least value to `start` and the greatest to `end`. @param {number[]} values @param {number} start @param {number} end */
function stretch(values, start, end) {
  const [least, span] = [Math.min(...values), Math.max(...values) - Math.min(...values)];
  return values.map((value) => start + (end - start) * (span < 1e-6 ? 0.5 : (value - least) / span));
}

/** The containers inside a host, relative to its centre. @param {number} count @param {number} radius */
export function placeContainers(count, radius) {
  const circles = packed(count);
  const scale = Math.min(radius * 0.84, (radius * 0.24) / (circles[0]?.r ?? 1));
  return circles.map(({ x, y, r }) => ({ x: x * scale, y: y * scale, r: r * scale * 0.84 }));
}

/**
 * Places labels on their lines, each as near to the middle as the earlier ones and the hosts allow. Null where there is no room.
 * @param {[Circle, Circle][]} lines @param {Circle[]} hosts @param {{ width: number, height: number }} size
 */
export function placeLabels(lines, hosts, size) {
  /** @type {{ x: number, y: number }[]} */
  const taken = [];
  const isFree = (/** @type {{ x: number, y: number }} */ { x, y }) =>
    taken.every((other) => Math.abs(other.x - x) > size.width + 4 || Math.abs(other.y - y) > size.height + 4) &&
    hosts.every((host) => Math.abs(host.x - x) > host.r + size.width / 2 || Math.abs(host.y - y) > host.r + size.height / 2);
  const crosses = (/** @type {[Circle, Circle]} */ [a, b], /** @type {{ x: number, y: number }} */ { x, y }) => {
    const [dx, dy] = [b.x - a.x, b.y - a.y];
    return Math.abs(dx * (y - a.y) - dy * (x - a.x)) < Math.abs(dx) * size.height + (Math.abs(dy) * size.width) / 2;
  };
  return lines.map((line) => {
    const [a, b] = line;
    const free = [0.5, 0.4, 0.6, 0.33, 0.67, 0.26, 0.74]
      .map((at) => ({ x: a.x + (b.x - a.x) * at, y: a.y + (b.y - a.y) * at }))
      .filter(isFree);
    // A label on a crossing could belong to either line.
    const place = free.find((candidate) => lines.every((other) => other === line || !crosses(other, candidate))) ?? free.at(0);
    if (place) taken.push(place);
    return place ?? null;
  });
}
