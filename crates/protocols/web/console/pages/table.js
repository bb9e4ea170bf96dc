// One table, view or map: its lineage, columns, indexes, definition and first rows.

import { ApiError, segment } from "../lib/api.js";
import { pollCatalog } from "../lib/catalog.js";
import { Columns, describe, description } from "../lib/columns.js";
import { h } from "../lib/dom.js";
import { bytes, count } from "../lib/format.js";
import { Poll, refreshAll } from "../lib/poll.js";
import { answers, quoted, show } from "../lib/query.js";
import { statement } from "../views/highlight.js";
import { lineage } from "../views/lineage.js";
import { button, card, empty, heading, loaded, notice, problem, route, stored, table } from "../views/parts.js";
import { rowTable } from "../views/rows.js";
import { viewJob } from "./tables.js";

const PREVIEW_ROWS = 20;
const INDEX_PERIOD_MS = 10_000;
/** Counting a map's entries asks every partition. */
const COUNT_PERIOD_MS = 15_000;
const UNLISTED = "No table that you may read has this name. It may be temporary, or have been dropped.";
const ONCE = () => Infinity;
/** A quoted name or a string, or two strings that make an option. */
const OPTION = /`[^`]*`|'((?:[^']|'')*)'(?: = '((?:[^']|'')*)')?/g;

/** @typedef {import("../lib/columns.js").Description & {definition?: string}} Facts */

/**
 * @param {AbortSignal} signal
 * @param {string} name
 * @returns {Page}
 */
export function tablePage(signal, name) {
  const catalog = pollCatalog(signal);
  const columns = new Columns(signal);
  /** @type {Poll<Facts> | undefined} */
  let facts;
  const indexes = pollIndexes(name, signal);
  /** @type {Poll<MapInfo> | undefined} */
  let size;
  /** @type {Poll<import("../lib/query.js").Answer | null> | undefined} */
  let rows;
  const preview = () => (rows = new Poll(signal, () => firstRows(name, signal), ONCE));

  /** @param {import("../lib/catalog.js").Catalog} catalog */
  function content({ tables, maps }) {
    const item = tables.get(name);
    if (!item) return h("section.card", null, empty(UNLISTED));
    facts ??= new Poll(signal, () => factsOf(name, signal), ONCE);
    return loaded(facts, (facts) => cards(item, facts, maps));
  }

  /**
   * @param {import("../lib/catalog.js").Item} item
   * @param {Facts} facts
   * @param {Set<string>} maps
   */
  function cards(item, facts, maps) {
    const { connector, map } = storageOf(name, item.kind, facts);
    if (map && maps.has(map)) size ??= new Poll(signal, `/maps/${segment(map)}`, () => COUNT_PERIOD_MS);
    // The first rows of a plain view may take a scan of all its tables.
    if (map && !rows) preview();
    const unread = item.kind === "view"
      ? empty(button("button", "Run its query", preview))
      : streamed();
    const kind = item.kind.endsWith("view") ? item.kind : facts.isMap ? "map" : "table";
    return [
      item.pipeline?.error && problem(item.pipeline.error),
      h("dl.card.facts", { "aria-label": "Summary" }, [
        fact("Kind", kind),
        fact("Connector", connector),
        fact("Key", facts.key && stored(facts.key)),
        fact("Rows", size?.value && count(size.value.entries ?? 0)),
        fact("Size", size?.value && bytes(size.value.bytes ?? 0)),
        fact("Map", size?.value && h("a", { href: route("maps", size.value.name) }, size.value.name)),
        fact("Job", kind === "materialized view" && viewJob(item)),
      ]),
      card("Lineage", null, lineage([item], columns, item) ?? empty("No view or SQL job uses it.")),
      h("div.halves", null, card("Columns", facts.isMap && "Inferred from its first entries", columnTable(facts)), [
        !facts.isMap && card("Definition", null, definitionOf(facts)),
      ]),
      indexes.value && indexes.value.length > 0 && card("Indexes", null, indexTable(indexes.value)),
      card("Preview", `Up to ${PREVIEW_ROWS} rows, in no order`, rows ? loaded(rows, previewOf) : unread),
    ];
  }
  const title = [h("a", { href: route("tables") }, "Tables"), h("span.slash", null, "/"), name];
  const view = () => [
    heading(title, null, button("button", "Refresh", refreshAll)),
    loaded(catalog, content),
  ];
  return { title: name, view };
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<Facts>}
 */
async function factsOf(name, signal) {
  const described = description((await show([describe(name)], signal))[0]);
  if (described.isMap) return described;
  try {
    const [[[definition]]] = await show([`SHOW CREATE TABLE ${quoted(name)}`], signal);
    return { ...described, definition };
  } catch (error) {
    if (ApiError.from(error).status === 403) return described;
    throw error;
  }
}

/**
 * The map that has the rows, if any does, and a table's connector.
 * @param {string} name
 * @param {string} kind
 * @param {Facts} facts
 * @returns {{connector?: string, map?: string}}
 */
function storageOf(name, kind, { isMap, definition }) {
  if (kind === "view") return {};
  if (kind === "materialized view" || isMap) return { map: name };
  // Only an external table's definition is withheld.
  if (definition === undefined) return {};
  const options = new Map([...definition.matchAll(OPTION)].flatMap(([, key, value]) => (value ? [[key, value]] : [])));
  const connector = options.get("connector");
  return { connector, map: (connector ?? "keystead") === "keystead" ? (options.get("map") ?? name) : undefined };
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
function pollIndexes(name, signal) {
  let period = INDEX_PERIOD_MS;
  const load = async () => {
    try {
      const [all] = await show(["SHOW INDEXES"], signal);
      return all.filter(([, table]) => table === name);
    } catch (error) {
      // A peer that lacks the statement is not asked again.
      if (!ApiError.from(error).isUnavailable) period = Infinity;
      return [];
    }
  };
  return new Poll(signal, load, () => period);
}

/**
 * Nothing for a view that needs a pipeline, such as one over a connector. Its plan says so, or its input never ends.
 * @param {string} name
 * @param {AbortSignal} signal
 */
async function firstRows(name, signal) {
  const query = `SELECT * FROM ${quoted(name)} LIMIT ${PREVIEW_ROWS}`;
  /** @param {string} statement */
  async function inBatchMode(statement) {
    let last = null;
    for await (const answer of answers(["SET 'execution.runtime-mode' = 'batch'", statement], signal)) last = answer;
    return last;
  }
  try {
    const plan = await inBatchMode(`EXPLAIN ${query}`);
    if (plan?.rows.some(([line]) => /(through|as) a pipeline/.test(line ?? ""))) return null;
  } catch (error) {
    if (/needs input that ends|read or write connectors' tables/.test(ApiError.from(error).failure.what)) return null;
    throw error;
  }
  return inBatchMode(query);
}

function streamed() {
  return empty("Its rows are not stored in the grid. Query it in ", h("a", { href: route("sql") }, "SQL"), ".");
}

/** @param {import("../lib/query.js").Answer | null} answer */
function previewOf(answer) {
  if (!answer) return streamed();
  return [
    answer.start.warnings?.map((warning) => notice("warn", `Warning: ${warning}.`)),
    rowTable("Preview", answer.start, answer.rows.map((values, id) => ({ id, values }))),
    answer.rows.length === 0 && empty("No rows."),
  ];
}

/**
 * @param {string} label
 * @param {Child} value
 */
function fact(label, value) {
  return !!value && h("div", { key: label }, h("dt.hint", null, label), h("dd", null, value));
}

/** @param {Facts} facts */
function definitionOf({ definition }) {
  if (definition !== undefined) return statement(definition);
  return empty("The definition of an external table needs the grant ", h("code", null, "admin"), ".");
}

/** @param {Facts} facts */
function columnTable({ columns }) {
  const details = (/** @type {Facts["columns"][0]} */ { isNullable, extras, watermark }) => {
    return [!isNullable && "NOT NULL", extras, watermark && `WATERMARK AS ${watermark}`].filter(Boolean).join(" ");
  };
  return table("Columns", columns, ({ name }) => name, [
    { title: "Name", class: "wide", cell: ({ name }) => stored(name) },
    { title: "Type", class: "wide", cell: ({ type }) => h("code", null, type) },
    { title: "Details", class: "wide", cell: (column) => h("code", null, details(column)) },
  ]);
}

/** @param {string[][]} indexes Rows of `SHOW INDEXES`. */
function indexTable(indexes) {
  return table("Indexes", indexes, ([name]) => name, [
    { title: "Name", cell: ([name]) => stored(name) },
    { title: "Columns", cell: ([, , columns]) => stored(columns) },
    { title: "State", cell: ([, , , state]) => state },
  ]);
}
