// The tables and their columns beside the SQL editor. A click on a name types it.

import { ApiError } from "../lib/api.js";
import { Columns } from "../lib/columns.js";
import { control, h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { Poll } from "../lib/poll.js";
import { quoted, show } from "../lib/query.js";
import { insert } from "./editor.js";
import { button, card, empty, loaded, prose, stored } from "./parts.js";

const MAX_LISTED = 100;

/** @type {Set<string>} Like the script, these stay when the page is left. */
const unfolded = new Set();
let filter = "";

/** @param {string} name */
function nameButton(name) {
  return button("button.entry", stored(name), () => insert(quoted(name)), { "aria-label": `Insert ${name}` });
}

export class Schema {
  #columns;
  #poll;

  /**
   * @param {AbortSignal} signal
   * @param {() => string | undefined} session The SQL session, for its temporary tables.
   */
  constructor(signal, session) {
    this.#columns = new Columns(signal, session);
    const load = async () => {
      const [names, views] = await show(["SHOW TABLES", "SHOW VIEWS"], signal, session());
      this.#columns.expire();
      return { names: names.flat(), views: new Set(views.flat()) };
    };
    this.#poll = new Poll(signal, load, () => Infinity);
  }

  refresh() {
    this.#poll.refresh();
  }

  view() {
    const oninput = (/** @type {Event} */ event) => (filter = control(event).value);
    const label = "Filter by name";
    return card(
      "Schema",
      button("button.small", "Refresh", () => this.refresh()),
      h("input", { type: "search", "aria-label": label, placeholder: label, value: filter, oninput }),
      h("div.scroll", null, loaded(this.#poll, ({ names, views }) => {
        if (names.length === 0) return empty("There are no tables that you may read.");
        const matching = names.filter((name) => name.toLowerCase().includes(filter.toLowerCase()));
        if (matching.length === 0) return empty("No table has such a name.");
        const omitted = matching.length - MAX_LISTED;
        return [
          h("ul", null, matching.slice(0, MAX_LISTED).map((name) => this.#table(name, views.has(name)))),
          omitted > 0 && h("p.hint", null, `Filter to find the other ${count(omitted)}.`),
        ];
      })),
    );
  }

  /**
   * @param {string} name
   * @param {boolean} isView
   */
  #table(name, isView) {
    const isOpen = unfolded.has(name);
    const props = { "aria-label": `Columns of ${name}`, "aria-expanded": String(isOpen) };
    const toggle = button("button.entry.toggle", null, () => unfolded.delete(name) || unfolded.add(name), props);
    return h(
      "li",
      { key: name },
      h("div.row", null, toggle, nameButton(name), isView && h("span.type", null, "view")),
      isOpen && h("div.nested", null, this.#columnList(name)),
    );
  }

  /** @param {string} table */
  #columnList(table) {
    const known = this.#columns.of(table);
    if (known === undefined) return h("p.hint", null, "Loading…");
    if (known instanceof ApiError) return h("p.hint", null, prose(known.failure.what));
    return h("ul", null, known.columns.map(({ name, type }) => {
      return h("li.row", null, nameButton(name), h("span.type", null, type));
    }));
  }
}
