// The rows of a query as a table.

import { h } from "../lib/dom.js";
import { shortened, stored, table } from "./parts.js";

const MAX_CELL = 2000;

/**
 * @param {string} label
 * @param {SqlStart} start
 * @param {{id: number, values: (string | null)[]}[]} rows
 */
export function rowTable(label, start, rows) {
  /** @type {import("./parts.js").Column<typeof rows[0]>[]} */
  const columns = start.columns.map(({ name, type }, at) => ({
    title: [h("span.column", null, stored(name)), h("span.type", null, type)],
    cell: ({ values: { [at]: value } }) => {
      return value === null ? h("span.mark", null, "NULL") : stored(shortened(value, MAX_CELL), true);
    },
  }));
  return h("div.results", null, table(label, rows, ({ id }) => id, columns));
}
