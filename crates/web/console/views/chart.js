// A line chart of the last minutes. Pointing at it shows the values of that moment.

import { control, h } from "../lib/dom.js";
import { clock } from "../lib/format.js";
import { card } from "./parts.js";

export const WINDOW_MS = 120_000;
/** A line is interrupted between samples that lie further apart. */
const GAP_MS = 8000;
/** The drawing's own units; it is stretched to its box. */
const SIZE = 100;

/** @type {{title: string, x: number} | undefined} */
let pointer;

/**
 * A round number that is at least this value, and whose half is round too.
 * @param {number} value
 */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 3, 4, 6, 8].find((step) => step * power >= value) ?? 10);
}

/**
 * @template {{time: number}} T
 * @param {string} title
 * @param {T[]} history Oldest first.
 * @param {{name: string, of: (sample: T) => number | null}[]} series
 * @param {(value: number) => string} format
 * @param {string} idle Shown if there are samples, but none has a value.
 */
export function chart(title, history, series, format, idle = "") {
  const now = Date.now();
  const samples = history.filter((sample) => sample.time >= now - WINDOW_MS);
  const top = ceiling(Math.max(1, ...series.flatMap(({ of }) => samples.map((sample) => (of(sample) ?? 0) * 1.05))));
  const x = (/** @type {T} */ sample) => SIZE * (1 - (now - sample.time) / WINDOW_MS);
  const distance = (/** @type {T} */ sample) => Math.abs(x(sample) - (pointer?.x ?? 0));
  const pointed = pointer?.title === title ? [...samples].sort((a, b) => distance(a) - distance(b)).at(0) : undefined;
  const shown = pointed ?? samples.findLast((sample) => sample.time > now - GAP_MS);

  const lines = series.map(({ of }, index) => {
    /** @type {[number, number][][]} */
    const runs = [];
    let last = -Infinity;
    for (const sample of samples) {
      const value = of(sample);
      if (value === null) continue;
      if (sample.time - last > GAP_MS) runs.push([]);
      runs.at(-1)?.push([x(sample), SIZE * (1 - value / top)]);
      last = sample.time;
    }
    const line = runs.map((run) => `M${run.join("L")}h0`).join("");
    const area = runs.map((run) => `M${run[0][0]},${SIZE}L${run.join("L")}V${SIZE}Z`).join("");
    return h("g", { class: `color-${index}` }, h("path.area", { d: area }), h("path.line", { d: line }));
  });
  const legend = series.map(({ name, of }, index) => {
    const value = shown ? of(shown) : null;
    const figure = h("strong", null, value === null ? "–" : format(value));
    return h("span.legend", null, h("span.swatch", { class: `color-${index}` }), name, figure);
  });
  const plot = h(
    "svg",
    {
      viewBox: `0 0 ${SIZE} ${SIZE}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `${title} over the last two minutes`,
      onpointermove: (/** @type {PointerEvent} */ event) => {
        const box = control(event).getBoundingClientRect();
        pointer = { title, x: (SIZE * (event.clientX - box.left)) / box.width };
      },
      onpointerleave: () => (pointer = undefined),
    },
    h("path.grid", { d: [0, SIZE / 2, SIZE].map((y) => `M0,${y}H${SIZE}`).join("") }),
    lines,
    pointed && h("path.cursor", { d: `M${x(pointed)},0V${SIZE}` }),
  );
  const hasValues = series.some(({ of }) => samples.some((sample) => of(sample) !== null));
  const label = (/** @type {string} */ text) => h("span", null, text);
  return card(
    title,
    [pointed && clock(pointed.time), legend],
    h(
      "div.chart",
      null,
      h("div.values", { "aria-hidden": "true" }, [top, top / 2, 0].map(format).map(label)),
      plot,
      !hasValues && h("p.hint.idle", null, samples.length ? idle : "Collecting samples…"),
      h("div.times", { "aria-hidden": "true" }, ["2 min ago", "1 min ago", "now"].map(label)),
    ),
  );
}
