// The charts of a pipeline.

import { h } from "../lib/dom.js";
import { BYTES, COUNT, RATE, TIME, chart } from "./chart.js";

/** @param {import("../lib/trends.js").Sample[]} samples */
export function trendCharts(samples) {
  const followsTable = samples.some(({ backlog }) => backlog !== null);
  return h(
    "div.trends",
    null,
    chart("Rate", samples, [{ name: "In", of: (at) => at.input }, { name: "Out", of: (at) => at.output }], RATE),
    chart("Watermark lag", samples, [{ name: "Largest", of: (at) => at.lag }], TIME, "There is no watermark."),
    followsTable && chart("Backlog", samples, [{ name: "Unread changes", of: (at) => at.backlog }], BYTES),
    chart("Errors", samples, [{ name: "Unresolved", of: (at) => at.errors }], COUNT),
    chart("Dead letters", samples, [{ name: "New", of: (at) => at.deadLetters }], RATE),
  );
}
