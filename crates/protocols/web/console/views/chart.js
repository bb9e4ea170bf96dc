// A line chart of the last minutes. Pointing at it shows the values of that moment.

import { control, h } from "../lib/dom.js";
import { bytes, clock, count, fineDuration, rate, timeUnit } from "../lib/format.js";
import { HISTORY_MS } from "../lib/history.js";
import { card } from "./parts.js";

/** The time axis has the first of these lengths that holds all samples. */
const SPANS_MS = [120_000, 240_000, 360_000, HISTORY_MS];
/** A line is interrupted between samples that lie further apart, and at one without a value. */
const GAP_MS = 8000;
/** The drawing's own units; it is stretched to its box. */
const SIZE = 100;

/** @type {{title: string, x: number} | undefined} */
let pointer;

/**
 * A round number that is at least this value, and whose half is round too.
 * @param {number} value
 * @param {number} unit In which it is round, and of which it is at least one.
 */
function ceiling(value, unit = 1) {
  const power = unit * 10 ** Math.floor(Math.log10(Math.max(1, value / unit)));
  return power * ([1, 2, 3, 4, 6, 8].find((step) => step * power >= value) ?? 10);
}

/** @typedef {{format: (value: number) => string, top: (highest: number) => number}} Scale */
/** @type {Scale} */
export const RATE = { format: rate, top: ceiling };
/** @type {Scale} */
export const COUNT = { format: count, top: (highest) => ceiling(highest, 2) };
/** @type {Scale} */
export const TIME = { format: fineDuration, top: (highest) => ceiling(highest, timeUnit(highest).size) };
/** @type {Scale} */
export const BYTES = {
  format: bytes,
  top: (highest) => ceiling(highest, 1024 ** Math.max(1, Math.floor(Math.log2(highest) / 10))),
};

/**
 * @template {{time: number}} T
 * @param {string} title
 * @param {T[]} history Oldest first.
 * @param {{name: string, of: (sample: T) => number | null}[]} series
 * @param {Scale} scale
 * @param {string} idle Shown if there are samples, but none has a value.
 */
export function chart(title, history, series, scale, idle = "") {
  const now = Date.now();
  const samples = history.filter((sample) => sample.time >= now - HISTORY_MS);
  const span = SPANS_MS.find((ms) => now - (samples[0]?.time ?? now) <= ms) ?? HISTORY_MS;
  const top = scale.top(1.05 * Math.max(0, ...series.flatMap(({ of }) => samples.map((sample) => of(sample) ?? 0))));
  const x = (/** @type {T} */ sample) => SIZE * (1 - (now - sample.time) / span);
  const distance = (/** @type {T} */ sample) => Math.abs(x(sample) - (pointer?.x ?? 0));
  const pointed = pointer?.title === title ? [...samples].sort((a, b) => distance(a) - distance(b)).at(0) : undefined;
  const shown = pointed ?? samples.findLast((sample) => sample.time > now - GAP_MS);

  const lines = series.map(({ of }, index) => {
    /** @type {[number, number][][]} */
    const runs = [];
    let last = -Infinity;
    for (const sample of samples) {
      const value = of(sample);
      if (value !== null) {
        if (sample.time - last > GAP_MS) runs.push([]);
        runs.at(-1)?.push([x(sample), SIZE * (1 - value / top)]);
      }
      last = value === null ? -Infinity : sample.time;
    }
    const line = runs.map((run) => `M${run.join("L")}h0`).join("");
    const area = runs.map((run) => `M${run[0][0]},${SIZE}L${run.join("L")}V${SIZE}Z`).join("");
    return h("g", { class: `color-${index}` }, h("path.area", { d: area }), h("path.line", { d: line }));
  });
  const legend = series.map(({ name, of }, index) => {
    const value = shown ? of(shown) : null;
    const figure = h("strong", null, value === null ? "–" : scale.format(value));
    return h("span.legend", null, h("span.swatch", { class: `color-${index}` }), name, figure);
  });
  const plot = h(
    "svg",
    {
      viewBox: `0 0 ${SIZE} ${SIZE}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `${title} over the last ${span / 60_000} minutes`,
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
  const ago = (/** @type {number} */ ms) => `${fineDuration(ms)} ago`;
  return card(
    title,
    [pointed && clock(pointed.time), legend],
    h(
      "div.chart",
      null,
      h("div.values", { "aria-hidden": "true" }, [top, top / 2, 0].map(scale.format).map(label)),
      plot,
      !hasValues && h("p.hint.idle", null, samples.length ? idle : "Collecting samples…"),
      h("div.times", { "aria-hidden": "true" }, [ago(span), ago(span / 2), "now"].map(label)),
    ),
  );
}
