// A plot of one value over time.

import { useWidth } from "../components.js";
import { clock } from "../format.js";
import { useEffect, useRef, useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";
import uPlot from "../vendor/uplot.js";

const HEIGHT = 150;
/** The shortest time that the plot spans. */
const SPAN_S = 60;
/** Steps of the axes. */
const CPU_STEPS = [0.001, 0.01, 0.1, 1, 10, 100, 1000].flatMap((step) => [step, 2 * step, 5 * step]);
const POWERS_OF_TWO = Array.from({ length: 44 }, (_, power) => 2 ** power);

/**
 * @typedef {object} Props
 * @property {string} title
 * @property {string} note
 * @property {Point[]} points
 * @property {"cpu" | "memoryBytes"} field
 * @property {(value: number | null | undefined) => string} format
 */

/**
 * A canvas knows no CSS variables, so its colours are read from properties of the element that the style sheet sets for this purpose.
 * @param {HTMLElement} element @param {Props} props @param {(index: number | null) => void} point
 * @returns {uPlot.Options}
 */
function options(element, { field, format }, point) {
  const style = getComputedStyle(element);
  const axis = { stroke: () => style.color, font: `11px ${style.fontFamily}`, ticks: { show: false } };
  const grid = { stroke: () => style.borderTopColor, width: 1 };
  const [least, steps] = field === "cpu" ? [0.01, CPU_STEPS] : [1 << 20, POWERS_OF_TWO];
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false } },
    hooks: { setCursor: [(plot) => point(plot.cursor.idx ?? null)] },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - SPAN_S), last] },
      y: { range: (_, __, most) => [0, Math.max(most * 1.2, least)] },
    },
    axes: [
      { ...axis, size: 24, space: 90, grid: { show: false }, values: (_, times) => times.map((time) => clock(time * 1000)) },
      { ...axis, size: 60, space: 28, grid, incrs: steps, values: (_, values) => values.map(format) },
    ],
    series: [{}, { stroke: () => style.outlineColor, fill: () => style.textDecorationColor, width: 1.75, points: { show: false } }],
  };
}

/** @param {Props} props */
export function Plot(props) {
  const { title, note, points, field, format } = props;
  const { ref, width } = useWidth();
  const plot = useRef(/** @type {uPlot | null} */ (null));
  const [pointed, setPointed] = useState(/** @type {number | null} */ (null));
  useEffect(() => {
    if (!ref.current) return;
    const made = new uPlot(options(ref.current, props, setPointed), [[], []], ref.current);
    plot.current = made;
    const redraw = () => made.redraw(false, true);
    addEventListener("themechange", redraw);
    return () => {
      removeEventListener("themechange", redraw);
      made.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData([points.map((point) => point.timeMs / 1000), points.map((point) => point[field])]), [points]);
  useEffect(() => {
    if (width > 0) plot.current?.setSize({ width, height: HEIGHT });
  }, [width]);

  const shown = points.at(pointed ?? -1);
  const caption = pointed !== null && shown ? `at ${clock(shown.timeMs)}` : note;
  return h(
    "figure",
    { class: `card plot ${field}` },
    h("figcaption", null, h("h2", null, title), h("strong", null, format(shown?.[field])), h("span", { class: "muted" }, caption)),
    h("div", { class: "canvas", ref, "aria-hidden": true }),
  );
}
