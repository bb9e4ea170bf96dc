// The small parts that all pages are made of.

import { h } from "../lib/dom.js";
import { HIDDEN, codePoint, sentence } from "../lib/format.js";

/** @typedef {"good" | "warn" | "bad" | "info" | "plain"} Tone */

/** @type {Record<string, Tone>} */
const STATE_TONES = { running: "good", paused: "warn", stopped: "warn", failed: "bad" };

/** @param {{state: string}} pipeline */
export function toneOf({ state }) {
  return STATE_TONES[state] ?? "plain";
}

/**
 * The address of a page.
 * @param {string[]} parts
 */
export function route(...parts) {
  return `#/${parts.map(encodeURIComponent).join("/")}`;
}

/**
 * Stored text. Hidden characters become marks that no text can imitate, and its direction does not leak out.
 * @param {string} text
 * @param {boolean} keepsLines Whether line feeds break the line.
 */
export function stored(text, keepsLines = false) {
  if (text === "") return h("span.mark", null, "empty");
  const parts = text.split(HIDDEN).map((part, at) => {
    return at % 2 === 0 || (keepsLines && part === "\n") ? part : h("span.mark", null, codePoint(part));
  });
  return h("bdi.stored", { dir: "ltr" }, parts);
}

/**
 * The start of a text, without splitting a surrogate pair.
 * @param {string} text
 * @param {number} length
 */
export function shortened(text, length) {
  return text.length <= length ? text : `${text.slice(0, length - 1).replace(/[\uD800-\uDBFF]$/, "")}…`;
}

/**
 * @param {Tone} tone
 * @param {Child} text
 */
export function badge(tone, text) {
  return h("span.badge", { class: tone }, text);
}

/**
 * @param {Tone} tone
 * @param {Child[]} content
 */
export function notice(tone, ...content) {
  return h("div.notice", { class: tone, role: tone === "bad" ? "alert" : null }, content);
}

/**
 * A message of the server as a sentence, with the parts in backticks as code.
 * @param {string} text
 */
export function prose(text) {
  return sentence(text).split(/`([^`]+)`/).map((part, at) => (at % 2 ? h("code", null, part) : part));
}

/**
 * An error with its code, place and remedy.
 * @param {Failure} failure
 * @param {Child} [more]
 */
export function problem({ code, what, place, remedy }, more) {
  return notice(
    "bad",
    h("p", null, h("strong", null, prose(what)), " ", code && h("span.mark", null, code)),
    place && h("p", null, `Where: ${place}`),
    remedy && h("p", null, prose(remedy)),
    more,
  );
}

/**
 * @param {string} title
 * @param {Child} aside Shown to the right of the title.
 * @param {Child[]} content
 */
export function card(title, aside, ...content) {
  const header = h("header", null, h("h2", null, title), h("div.aside", null, aside));
  return h("section.card", { key: title, "aria-label": title }, header, content);
}

/**
 * The heading of a page.
 * @param {Child} title
 * @param {Child} summary
 * @param {Child[]} actions
 */
export function heading(title, summary, ...actions) {
  const text = h("div", null, h("h1", null, title), h("p.hint", null, summary));
  return h("header.heading", null, text, h("div.actions", null, actions));
}

/**
 * A button that stays focusable while it cannot be used, so that a keyboard user keeps the position.
 * @param {string} selector
 * @param {Child} label
 * @param {(() => unknown) | false} action
 * @param {Record<string, unknown>} [props]
 */
export function button(selector, label, action, props) {
  return h(selector, { type: "button", "aria-disabled": !action && "true", onclick: action || null, ...props }, label);
}

/** @param {Child[]} content */
export function empty(...content) {
  return h("p.empty", null, content);
}

/**
 * A polled value, or why there is none.
 * @template T
 * @param {import("../lib/poll.js").Poll<T>} poll
 * @param {(value: T) => Child} view
 */
export function loaded(poll, view) {
  if (poll.value !== undefined) return h("div.stack", { class: poll.isStale && "stale" }, view(poll.value));
  return poll.error ? problem(poll.error.failure) : empty("Loading…");
}

/**
 * @template T
 * @typedef {{title: Child, cell: (row: T) => Child, class?: string}} Column
 */

/**
 * @template T
 * @param {string} label
 * @param {T[]} rows
 * @param {(row: T) => string | number} key
 * @param {Column<T>[]} columns
 */
export function table(label, rows, key, columns) {
  const head = columns.map((column) => h("th", { scope: "col", class: column.class }, column.title));
  const body = rows.map((row) => {
    return h("tr", { key: key(row) }, columns.map((column) => h("td", { class: column.class }, column.cell(row))));
  });
  const all = h("table", { "aria-label": label }, h("thead", null, h("tr", null, head)), h("tbody", null, body));
  return h("div.scroll", { key: label }, all);
}

/**
 * A row of headline figures.
 * @param {{label: string, value: Child, note?: Child, tone?: Tone | false}[]} figures
 */
export function tiles(figures) {
  const tile = (/** @type {typeof figures[0]} */ { label, value, note, tone }) =>
    h("div.tile", { class: tone }, h("dt", null, label), h("dd.figure", null, value), h("dd.note", null, note));
  return h("dl.tiles", null, figures.map(tile));
}
