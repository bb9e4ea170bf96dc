// The SQL editor: a plain text area with transparent text, over a highlighted copy of that text.

import { control, h } from "../lib/dom.js";
import { HIDDEN } from "../lib/format.js";
import { highlight } from "./highlight.js";

/** @type {{script: string, lines: Child[][]}} */
let cached = { script: "", lines: [[]] };

/**
 * @param {string} script
 * @param {number | undefined} wrongLine The line of an error, from 1.
 * @param {(script: string) => void} onChange
 * @param {() => void} onRun
 */
export function editor(script, wrongLine, onChange, onRun) {
  if (cached.script !== script) {
    // The copy must have the width of the original, so a hidden character gets a single sign.
    const text = script.replace(HIDDEN, (found) => (found === "\n" || found === "\t" ? found : "\uFFFD"));
    cached = { script, lines: highlight(text) };
  }
  const copy = cached.lines.map((parts, at) => h("div.line", { class: at + 1 === wrongLine && "wrong" }, parts));
  const input = h("textarea", {
    id: "script",
    "aria-label": "SQL script",
    spellcheck: "false",
    autocapitalize: "none",
    value: script,
    oninput: (/** @type {Event} */ event) => onChange(control(event).value),
    onkeydown: (/** @type {KeyboardEvent} */ event) => {
      if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      onRun();
    },
  });
  return h("div.editor", null, h("div.layers", null, h("div.copy", { "aria-hidden": "true" }, copy), input));
}

/**
 * Puts the cursor at a position of the script.
 * @param {number} line From 1.
 * @param {number} column From 1, in characters.
 */
export function goTo(line, column) {
  const input = /** @type {HTMLTextAreaElement} */ (document.getElementById("script"));
  const lines = input.value.split("\n");
  const before = [...lines.slice(0, line - 1), [...(lines[line - 1] ?? "")].slice(0, column - 1).join("")];
  const at = before.join("\n").length;
  input.focus();
  input.setSelectionRange(at, at + (/^\w+/.exec(input.value.slice(at))?.[0].length ?? 0));
}

/**
 * Types a name at the cursor.
 * @param {string} name As SQL.
 */
export function insert(name) {
  const input = /** @type {HTMLTextAreaElement} */ (document.getElementById("script"));
  const { value, selectionStart: start, selectionEnd: end } = input;
  // Two quoted names that touch would be read as one.
  const space = (/** @type {string} */ neighbour) => (/[\w`"']/.test(neighbour) ? " " : "");
  const text = space(value.charAt(start - 1)) + name + space(value.charAt(end));
  input.focus({ preventScroll: true });
  // Only this command lets the user undo it.
  if (document.execCommand("insertText", false, text)) return;
  input.setRangeText(text, start, end, "end");
  input.dispatchEvent(new Event("input"));
}
