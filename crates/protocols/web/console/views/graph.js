// A pipeline as a graph, from its sources on the left to its sinks on the right.

import { h } from "../lib/dom.js";
import { count, duration, percent, rate } from "../lib/format.js";
import { layOut } from "./layout.js";
import { shortened } from "./parts.js";

const BOX = { width: 216, height: 132, padding: 12 };
const GAP = { x: 76, y: 24 };

/** @param {Stage} stage */
export function watermarkLag({ ended, watermark_lag_ms }) {
  return ended ? "ended" : watermark_lag_ms === null ? "–" : duration(watermark_lag_ms);
}

/** @param {number} backpressure */
export function pressureTone(backpressure) {
  return backpressure >= 0.9 ? "bad" : backpressure >= 0.5 ? "warn" : "good";
}

/**
 * @param {Stage} stage
 * @param {{x: number, y: number}} corner
 */
function box(stage, { x, y }) {
  const [left, right] = [BOX.padding, BOX.width - BOX.padding];
  const line = (/** @type {number} */ y, /** @type {string} */ name, /** @type {string} */ value) => [
    h("text.label", { x: left, y }, name),
    h("text.value", { x: right, y }, value),
  ];
  const bar = { x: left, y: BOX.height - 14, height: 4, rx: 2 };
  const hasErrors = stage.errors.length > 0;
  return h(
    "g.stage",
    { key: stage.uid, class: hasErrors && "failing", transform: `translate(${x} ${y})` },
    h("title", null, [`${stage.uid}: ${stage.label}`, ...stage.errors].join("\n")),
    h("rect.box", { width: BOX.width, height: BOX.height, rx: 8 }),
    h("text.uid", { x: left, y: 23 }, shortened(stage.uid, 17)),
    h("text.rate", { x: right, y: 23 }, rate(stage.rate)),
    h("text.label.kind", { x: left, y: 41 }, shortened(hasErrors ? `⚠ ${stage.errors[0]}` : stage.label, 31)),
    h("path.rule", { d: `M0,52H${BOX.width}` }),
    line(72, "Events in", count(stage.events_in)),
    line(91, "Watermark lag", watermarkLag(stage)),
    line(110, "Backpressure", percent(stage.backpressure)),
    h("rect.track", { ...bar, width: right - left }),
    h("rect.level", { ...bar, width: (right - left) * stage.backpressure, class: pressureTone(stage.backpressure) }),
  );
}

/** @param {PipelineReport} report */
export function graph({ stages, edges }) {
  const senders = (/** @type {string} */ uid) => edges.filter(({ to }) => to === uid).map(({ from }) => from);
  const { corner, arrow, width, height } = layOut([stages.map(({ uid }) => uid)], senders, BOX, GAP);
  const label = edges.map(({ from, to }) => `${from} to ${to}`).join(", ");
  const arrows = edges.map(({ from, to, routing }) => arrow(from, to, routing !== "forward" && routing));
  const boxes = stages.map((stage) => box(stage, corner(stage.uid)));
  return h("div.scroll", null, h("svg.graph", { width, height, role: "img", "aria-label": label }, arrows, boxes));
}
