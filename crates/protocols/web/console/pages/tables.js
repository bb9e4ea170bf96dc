// The list of tables, views and maps, and their lineage.

import { ApiError } from "../lib/api.js";
import { pollCatalog } from "../lib/catalog.js";
import { Columns } from "../lib/columns.js";
import { control, h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { may } from "../lib/session.js";
import { kindOf, lineage } from "../views/lineage.js";
import { button, card, empty, heading, loaded, notice, route, shortened, stored, table } from "../views/parts.js";
import { stateBadge } from "./pipelines.js";

/** Only the tables of one page are described. */
const PAGE_SIZE = 25;
const MAX_COLUMNS_TEXT = 100;

/** @typedef {import("../lib/catalog.js").Item} Item */

/** @returns {Page} */
export function withoutSql() {
  const maps = h("a", { href: route("maps") }, "Maps");
  const text = h("p", null, "This peer was built without the feature sql, so it shows no tables. See ", maps, ".");
  return { title: "Tables", view: () => [heading("Tables", null), notice("info", text)] };
}

/**
 * The job of a materialized view with its state.
 * @param {Item} item
 */
export function viewJob({ name, kind, pipeline }) {
  if (pipeline) return [h("a", { href: route("pipelines", pipeline.name) }, pipeline.name), " ", stateBadge(pipeline)];
  if (kind !== "materialized view") return "–";
  return may("read", "pipeline", `view-${name}`) ? stateBadge({ state: "stopped" }) : h("span.hint", null, "no access");
}

/**
 * @param {AbortSignal} signal
 * @returns {Page}
 */
export function tables(signal) {
  const poll = pollCatalog(signal);
  const columns = new Columns(signal);
  let filter = "";
  let first = 0;
  const oninput = (/** @type {Event} */ event) => ([filter, first] = [control(event).value.toLowerCase(), 0]);
  const search = h("input", { type: "search", "aria-label": "Filter by name", placeholder: "Filter by name", oninput });

  /** @param {import("../lib/catalog.js").Catalog} catalog */
  function content({ tables }) {
    const matching = [...tables.values()].filter(({ name }) => name.toLowerCase().includes(filter));
    if (matching.length === 0) {
      const none = may("read") ? "There are no tables." : "There are no tables that you may read.";
      return h("section.card", null, empty(tables.size > 0 ? "No table has such a name." : none));
    }
    if (first >= matching.length) first = 0;
    const shown = matching.slice(first, first + PAGE_SIZE);
    const pager = h(
      "div.toolbar",
      null,
      button("button", "Previous", first > 0 && (() => (first -= PAGE_SIZE))),
      button("button", "Next", first + PAGE_SIZE < matching.length && (() => (first += PAGE_SIZE))),
      h("span.hint", null, `${count(first + 1)}–${count(first + shown.length)} of ${count(matching.length)}`),
    );
    return [
      h("section.card", null, list(shown, columns), matching.length > PAGE_SIZE && pager),
      card("Lineage", "Of the tables above", lineage(shown, columns) ?? empty("No view or SQL job uses them.")),
    ];
  }
  const create = may("admin") && h("a.button.primary", { href: route("sql") }, "Create in SQL");
  const view = () => [
    heading("Tables", "Tables, views and maps. Open one to see its definition and its rows.", search, create),
    loaded(poll, content),
  ];
  return { title: "Tables", view };
}

/**
 * @param {Item[]} items
 * @param {Columns} columns
 */
function list(items, columns) {
  /** @param {(description: import("../lib/columns.js").Description) => string} text */
  const described = (text) => (/** @type {Item} */ { name }) => {
    const known = columns.of(name);
    if (known instanceof ApiError) return h("span.hint", { title: known.failure.what }, "unknown");
    return known && (text(known) ? stored(shortened(text(known), MAX_COLUMNS_TEXT)) : "–");
  };
  return table("Tables", items, ({ name }) => name, [
    { title: "Name", class: "wide", cell: ({ name }) => h("a.name", { href: route("tables", name) }, name) },
    { title: "Kind", class: "nowrap", cell: (item) => kindOf(item, columns) },
    { title: "Columns", class: "wide", cell: described((it) => it.columns.map(({ name }) => name).join(", ")) },
    { title: "Key", class: "wide", cell: described(({ key }) => key) },
    { title: "Job", class: "nowrap", cell: viewJob },
  ]);
}
