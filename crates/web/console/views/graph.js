// A pipeline as a graph, from its sources on the left to its sinks on the right.

import { h } from "../lib/dom.js";
import { count, duration, percent, rate } from "../lib/format.js";
import { shortened } from "./parts.js";

const BOX = { width: 216, height: 132, padding: 12 };
const GAP = { x: 76, y: 24 };
const MARGIN = 4;

/** @param {Stage} stage */
export function watermarkLag({ ended, watermark_lag_ms }) {
  return ended ? "ended" : watermark_lag_ms === null ? "–" : duration(watermark_lag_ms);
}

/** @param {number} backpressure */
export function pressureTone(backpressure) {
  return backpressure >= 0.9 ? "bad" : backpressure >= 0.5 ? "warn" : "good";
}

/**
 * Puts each stage one column behind its last sender, and as near to its senders' rows as there is room.
 * @param {PipelineReport} report
 */
function layOut({ stages, edges }) {
  /** @type {Map<string, {column: number, row: number}>} */
  const cells = new Map();
  /** @type {Set<string>} */
  const taken = new Set();
  for (const { uid } of stages) {
    const senders = edges.filter(({ to }) => to === uid).flatMap(({ from }) => cells.get(from) ?? []);
    const column = Math.max(-1, ...senders.map((cell) => cell.column)) + 1;
    let row = senders.length ? Math.min(...senders.map((cell) => cell.row)) : 0;
    while (taken.has(`${column} ${row}`)) row += 1;
    cells.set(uid, { column, row });
    taken.add(`${column} ${row}`);
  }
  const corner = (/** @type {string} */ uid) => {
    const { column, row } = cells.get(uid) ?? { column: 0, row: 0 };
    return { x: MARGIN + column * (BOX.width + GAP.x), y: MARGIN + row * (BOX.height + GAP.y) };
  };
  return corner;
}

/**
 * @param {Edge} edge
 * @param {{x: number, y: number}} from
 * @param {{x: number, y: number}} to
 */
function arrow({ routing }, from, to) {
  const [x1, y1, x2, y2] = [from.x + BOX.width, from.y + BOX.height / 2, to.x - 1, to.y + BOX.height / 2];
  const curve = (/** @type {number} */ x, /** @type {number} */ y, /** @type {number} */ endY) =>
    `C${x + GAP.x / 2},${y} ${x + GAP.x / 3},${endY} ${x + GAP.x - 8},${endY}`;
  // An edge that skips columns runs in the gap below its sender's row, where no box can hide it.
  const lane = from.y + BOX.height + GAP.y / 2;
  const last = to.x - GAP.x;
  const path = last > x1 ? `${curve(x1, y1, lane)}H${last}${curve(last, lane, y2)}` : curve(x1, y1, y2);
  return h(
    "g.edge",
    null,
    h("path", { d: `M${x1},${y1}${path}` }),
    h("path.head", { d: `M${x2},${y2}l-8,-4.5v9z` }),
    routing !== "forward" && h("text", { x: x2 - 6, y: y2 > y1 || last > x1 ? y2 + 17 : y2 - 9 }, routing),
  );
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
export function graph(report) {
  const corner = layOut(report);
  const corners = report.stages.map(({ uid }) => corner(uid));
  const width = Math.max(0, ...corners.map(({ x }) => x)) + BOX.width + MARGIN;
  const height = Math.max(0, ...corners.map(({ y }) => y)) + BOX.height + GAP.y / 2 + MARGIN;
  const label = report.edges.map(({ from, to }) => `${from} to ${to}`).join(", ");
  const edges = report.edges.map((edge) => arrow(edge, corner(edge.from), corner(edge.to)));
  const boxes = report.stages.map((stage) => box(stage, corner(stage.uid)));
  return h("div.scroll", null, h("svg.graph", { width, height, role: "img", "aria-label": label }, edges, boxes));
}
