// The lineage of some tables as a graph: what they are computed from on the left, and what reads them on the right.

import { ApiError } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { counted } from "../lib/format.js";
import { layOut } from "./layout.js";
import { route, shortened, toneOf } from "./parts.js";

const BOX = { width: 176, height: 50 };
const GAP = { x: 48, y: 16 };
const MAX_NODES = 40;

/** @typedef {import("../lib/catalog.js").Item} Item */

/**
 * @param {Item} item
 * @param {import("../lib/columns.js").Columns} columns
 */
export function kindOf({ name, kind }, columns) {
  const known = kind === "table or map" ? columns.of(name) : undefined;
  if (known === undefined || known instanceof ApiError) return kind;
  return known.isMap ? "map" : "table";
}

/**
 * The items with all that they come from and all that comes from them, the nearest first.
 * @param {Item[]} items
 */
function related(items) {
  const [all, upstream, downstream] = [new Set(items), new Set(items), new Set(items)];
  // A set's loop also visits what is added during it.
  const steps = new Set(items.flatMap((item) => [{ item, seen: upstream }, { item, seen: downstream }]));
  for (const { item, seen } of steps) {
    for (const next of seen === upstream ? item.inputs : item.outputs) {
      if (!seen.has(next)) steps.add({ item: next, seen: seen.add(next) });
      all.add(next);
    }
  }
  return [...all];
}

/**
 * Splits items into the groups that are connected.
 * @param {Item[]} items
 */
function connected(items) {
  const left = new Set(items);
  /** @type {(item: Item) => Item[]} */
  const visit = (item) => (left.delete(item) ? [item, ...[...item.outputs, ...item.inputs].flatMap(visit)] : []);
  return items.map(visit).filter((group) => group.length > 0);
}

/**
 * Sorts items behind their inputs, as far as cycles allow.
 * @param {Item[]} items
 */
function inputsFirst(items) {
  const left = new Set(items);
  /** @type {(item: Item) => Item[]} */
  const visit = (item) => (left.delete(item) ? [...[...item.inputs].flatMap(visit), item] : []);
  return items.flatMap(visit);
}

/**
 * @param {Item} item
 * @param {string} kind
 * @param {{x: number, y: number}} corner
 * @param {boolean} isCurrent
 */
function box({ name, pipeline }, kind, { x, y }, isCurrent) {
  const about = [kind === "unlisted" ? "not in the catalogue" : kind, pipeline?.state].filter(Boolean).join(", ");
  const href = kind !== "unlisted" && route(kind === "job" ? "pipelines" : "tables", name);
  return h(
    href ? "a.node" : "g.node.unlisted",
    { key: `${kind === "job"} ${name}`, href, "aria-current": isCurrent && "page", transform: `translate(${x} ${y})` },
    h("title", null, `${name}: ${about}`),
    h("rect.box", { ...BOX, rx: kind === "job" ? 18 : 6 }),
    // The inner drawing clips a name of wide characters.
    h("svg", { role: "none", x: 12, width: BOX.width - 20, height: BOX.height }, [
      h("text.uid", { y: 21 }, shortened(name, 19)),
      h("text.label", { y: 39 }, kind === "unlisted" ? about : kind),
    ]),
    pipeline && h("circle.level", { class: toneOf(pipeline), cx: BOX.width - 16, cy: 35, r: 4 }),
  );
}

/**
 * The graph, or nothing if the tables have no lineage.
 * @param {Item[]} tables
 * @param {import("../lib/columns.js").Columns} columns
 * @param {Item} [current] The one whose page this is.
 */
export function lineage(tables, columns, current) {
  const all = related(tables.filter(({ inputs, outputs }) => inputs.size + outputs.size > 0));
  if (all.length === 0) return null;
  const groups = connected(all.slice(0, MAX_NODES)).map(inputsFirst);
  const items = groups.flat();
  const inputsOf = (/** @type {Item} */ item) => items.filter((other) => item.inputs.has(other));
  const { corner, arrow, width, height } = layOut(groups, inputsOf, BOX, GAP);
  const edges = items.flatMap((to) => inputsOf(to).map((from) => {
    return h("g", { role: "img", "aria-label": `${from.name} to ${to.name}` }, arrow(from, to));
  }));
  const boxes = items.map((item) => box(item, kindOf(item, columns), corner(item), item === current));
  const omitted = all.length - items.length;
  return [
    h("div.scroll.canvas.lineage", null, h("svg.graph", { width, height, role: "group" }, edges, boxes)),
    omitted > 0 && h("p.hint", null, `The graph leaves out ${counted(omitted, "more distant node")}.`),
  ];
}
