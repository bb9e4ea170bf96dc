// Pages through the entries of a map or a keyed state, and looks up single keys.

import { ApiError, get } from "../lib/api.js";
import { control, h } from "../lib/dom.js";
import { clock, count, counted, indented, timestamp } from "../lib/format.js";
import { PERIOD_MS, Poll } from "../lib/poll.js";
import { button, empty, loaded, shortened, stored, table } from "./parts.js";

const PAGE_SIZE = 50;
/** The server's pages may be short or empty; this many are asked for to fill one. */
const MAX_REQUESTS = 16;
/** Characters of a value in its row, and when it is unfolded. */
const PREVIEW = 160;
const MAX_SHOWN = 20_000;
const NO_SUCH_KEY = "KS2003";

/**
 * @typedef {object} Source
 * @property {string} scan The path that returns pages.
 * @property {string} lookup The path that returns one entry.
 * @property {string} [state] The name of a pipeline's state. Without it, this is a map, which has prefix scans.
 */

export class Entries {
  /** The tokens of the pages up to the current one. */
  #pages = [""];
  /** @type {{key?: string, prefix?: string}} */
  #search = {};
  #typed = "";
  #isLive = false;
  /** @type {Set<string>} */
  #unfolded = new Set();
  #source;
  #signal;
  #poll;

  /**
   * @param {AbortSignal} signal
   * @param {Source} source
   */
  constructor(signal, source) {
    this.#source = source;
    this.#signal = signal;
    this.#poll = new Poll(signal, () => this.#load(), () => (this.#isLive ? PERIOD_MS : Infinity));
  }

  /** @returns {Promise<EntryPage>} */
  async #load() {
    const { key, prefix = "" } = this.#search;
    const query = { state: this.#source.state ?? "", as_text: "true" };
    if (key !== undefined) {
      try {
        return { entries: [await get(this.#source.lookup, this.#signal, { ...query, key })], next_page: null };
      } catch (error) {
        if (error instanceof ApiError && error.failure.code === NO_SUCH_KEY) return { entries: [], next_page: null };
        throw error;
      }
    }
    /** @type {EntryPage} */
    const all = { entries: [], next_page: this.#pages.at(-1) ?? "" };
    for (let asked = 0; asked < MAX_REQUESTS && all.next_page !== null && all.entries.length < PAGE_SIZE; asked++) {
      const position = { prefix, page: all.next_page, limit: String(PAGE_SIZE - all.entries.length) };
      /** @type {EntryPage} */
      const page = await get(this.#source.scan, this.#signal, { ...query, ...position });
      all.entries.push(...page.entries);
      all.next_page = page.next_page;
    }
    return all;
  }

  /**
   * @param {{key?: string, prefix?: string}} search
   * @param {string[]} pages
   */
  #show(search, pages = [""]) {
    [this.#search, this.#pages, this.#poll.value, this.#poll.error] = [search, pages, undefined, undefined];
    this.#unfolded.clear();
    this.#poll.refresh();
  }

  view() {
    const next = this.#poll.value?.next_page;
    const turn = (/** @type {string[]} */ pages) => () => this.#show(this.#search, pages);
    const pager = h(
      "div.toolbar",
      { key: "pager" },
      button("button", "Previous", this.#pages.length > 1 && turn(this.#pages.slice(0, -1))),
      button("button", "Next", !!next && turn([...this.#pages, next])),
      h("span.hint", null, this.#poll.value && this.#summary(this.#poll.value)),
    );
    return [this.#toolbar(), loaded(this.#poll, (page) => this.#table(page)), pager];
  }

  /** @param {EntryPage} page */
  #summary({ entries }) {
    const read = `read at ${clock(this.#poll.updated)}`;
    return `Page ${count(this.#pages.length)} · ${counted(entries.length, "entry", "entries")} · ${read}`;
  }

  #toolbar() {
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      this.#show({ key: this.#typed });
    };
    const oninput = (/** @type {Event} */ event) => (this.#typed = control(event).value);
    const onchange = (/** @type {Event} */ event) => {
      this.#isLive = control(event).checked;
      this.#poll.refresh();
    };
    const isSearching = Object.keys(this.#search).length > 0;
    return h(
      "form.toolbar",
      { role: "search", onsubmit },
      h("input.key", { "aria-label": "Key", placeholder: "Key", spellcheck: "false", value: this.#typed, oninput }),
      h("button.primary", null, "Look up"),
      !this.#source.state && button("button", "Find by prefix", () => this.#show({ prefix: this.#typed })),
      button("button", "Show all", isSearching && (() => this.#show({}))),
      h("span.spacer"),
      h("label.check", null, h("input", { type: "checkbox", checked: this.#isLive, onchange }), "Live"),
      button("button", "Refresh", () => this.#poll.refresh()),
    );
  }

  /** @param {EntryPage} page */
  #table({ entries, next_page }) {
    const { key, prefix } = this.#search;
    if (entries.length === 0) {
      if (key !== undefined) return empty("Nothing is stored under the key ", stored(key), ".");
      if (next_page !== null) return empty("Nothing found so far. The next page continues the search.");
      if (this.#pages.length > 1) return empty("There are no more entries.");
      return prefix ? empty("No key starts with ", stored(prefix), ".") : empty("There are no entries yet.");
    }
    /** @type {import("./parts.js").Column<Entry>[]} */
    const columns = [
      { title: "Key", class: "key", cell: keyOf },
      { title: "Value", cell: (entry) => this.#value(entry) },
    ];
    if (entries.some((entry) => entry.expires_ms)) {
      columns.push({ title: "Expires", cell: ({ expires_ms }) => (expires_ms ? timestamp(expires_ms) : "never") });
    }
    return table("Entries", entries, identity, columns);
  }

  /** @param {Entry} entry */
  #value(entry) {
    const { value, codec } = entry;
    const note = codec === "bytes" && "value_base64" in entry && h("span.mark", null, "hex");
    if (value.length <= PREVIEW) return [note, stored(value)];
    const id = identity(entry);
    const ontoggle = (/** @type {Event} */ event) => {
      if (control(event).hasAttribute("open")) this.#unfolded.add(id);
      else this.#unfolded.delete(id);
    };
    const isText = codec === "utf8" || codec === "bytes";
    const whole = () => shortened(isText ? value : indented(value), MAX_SHOWN);
    return h(
      "details",
      { ontoggle },
      h("summary", null, note, stored(shortened(value, PREVIEW))),
      this.#unfolded.has(id) && h("pre", null, stored(whole(), true)),
    );
  }
}

/** @param {Entry} entry */
function identity({ key, key_base64 }) {
  return `${key_base64 ?? ""} ${key}`;
}

/** @param {Entry} entry */
function keyOf({ key, key_base64 }) {
  return [stored(key), key_base64 !== undefined && h("div.hint", null, `base64: ${key_base64}`)];
}
