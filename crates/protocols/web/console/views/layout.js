// Arranges the boxes and arrows of a graph from left to right.

import { h } from "../lib/dom.js";

const MARGIN = 4;

/** @typedef {{x: number, y: number}} Point */

/**
 * Puts each node one column behind its last sender, and as near to its senders' rows as there is room.
 * @template T
 * @param {T[][]} groups Each is drawn below the one before. Senders come first, except in a cycle.
 * @param {(node: T) => T[]} sendersOf
 * @param {{width: number, height: number}} box
 * @param {Point} gap
 */
export function layOut(groups, sendersOf, box, gap) {
  /** @type {Map<T, {column: number, row: number}>} */
  const cells = new Map();
  /** @type {Set<string>} */
  const taken = new Set();
  for (const group of groups) {
    const top = Math.max(-1, ...[...cells.values()].map((cell) => cell.row)) + 1;
    for (const node of group) {
      const senders = sendersOf(node).flatMap((sender) => cells.get(sender) ?? []);
      const column = Math.max(-1, ...senders.map((cell) => cell.column)) + 1;
      let row = senders.length ? Math.min(...senders.map((cell) => cell.row)) : top;
      while (taken.has(`${column} ${row}`)) row += 1;
      cells.set(node, { column, row });
      taken.add(`${column} ${row}`);
    }
  }
  const nodes = groups.flat();
  // An arrow that closes a cycle may enter the first column, and leave the last.
  const hasCycle = nodes.some((node, at) => sendersOf(node).some((sender) => nodes.indexOf(sender) >= at));
  const side = hasCycle ? gap.x / 2 : MARGIN;
  const corner = (/** @type {T} */ node) => {
    const { column, row } = cells.get(node) ?? { column: 0, row: 0 };
    return { x: side + column * (box.width + gap.x), y: MARGIN + row * (box.height + gap.y) };
  };
  const corners = nodes.map(corner);
  return {
    corner,
    width: Math.max(0, ...corners.map(({ x }) => x)) + box.width + side,
    height: Math.max(0, ...corners.map(({ y }) => y)) + box.height + gap.y / 2 + MARGIN,
    /**
     * @param {T} from
     * @param {T} to
     * @param {string | false} label
     */
    arrow: (from, to, label = false) => arrow(corner(from), corner(to), label, box, gap),
  };
}

/**
 * @param {Point} from
 * @param {Point} to
 * @param {string | false} label
 * @param {{width: number, height: number}} box
 * @param {Point} gap
 */
function arrow(from, to, label, box, gap) {
  const [x1, y1, x2, y2] = [from.x + box.width, from.y + box.height / 2, to.x - 1, to.y + box.height / 2];
  const curve = (/** @type {number} */ x, /** @type {number} */ y, /** @type {number} */ endY) =>
    `C${x + gap.x / 2},${y} ${x + gap.x / 3},${endY} ${x + gap.x - 8},${endY}`;
  // An edge that skips columns or goes back runs in the gap below its sender's row, where no box can hide it.
  const lane = from.y + box.height + gap.y / 2;
  const last = to.x - gap.x;
  const path = x2 < x1 ? `h12V${lane}H${x2 - 18}V${y2}h10`
    : last > x1 ? `${curve(x1, y1, lane)}H${last}${curve(last, lane, y2)}`
    : curve(x1, y1, y2);
  return h(
    "g.edge",
    null,
    h("path", { d: `M${x1},${y1}${path}` }),
    h("path.head", { d: `M${x2},${y2}l-8,-4.5v9z` }),
    label && h("text", { x: x2 - 6, y: y2 > y1 || last > x1 ? y2 + 17 : y2 - 9 }, label),
  );
}
