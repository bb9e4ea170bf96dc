// The SQL editor: a plain text area with transparent text, over a highlighted copy of that text.

import { control, h } from "../lib/dom.js";
import { HIDDEN } from "../lib/format.js";

/** Longer scripts are not highlighted. */
const MAX_HIGHLIGHTED = 20_000;
const KEYWORDS = new Set(
  `ALL AND AS ASC BEGIN BETWEEN BY CASE CAST CREATE CROSS DESC DESCRIBE DESCRIPTOR DISTINCT DROP ELSE END ENFORCED
  EXCEPT EXECUTE EXISTS EXPLAIN FALSE FOR FROM FULL GROUP HAVING IF IN INNER INSERT INTERSECT INTERVAL INTO IS JOB JOBS
  JOIN KEY LEFT LIKE LIMIT MATERIALIZED NOT NULL OF ON OR ORDER OVER PARTITION PRIMARY RESET RIGHT SAVEPOINT SELECT SET
  SHOW STATEMENT STOP TABLE TABLES TEMPORARY THEN TRUE UNION VALUES VIEW WATERMARK WHEN WHERE WINDOW WITH`.split(/\s+/),
);
const TOKEN = /(--.*|\/\*[^]*?(?:\*\/|$)|'[^']*'?|`[^`]*`?|"[^"]*"?|\w+)/;

/** @param {string} token */
function kindOf(token) {
  if (/^(--|\/\*)/.test(token)) return "comment";
  if (/^['\d]/.test(token)) return "literal";
  return KEYWORDS.has(token.toUpperCase()) ? "keyword" : null;
}

/**
 * @param {string} script
 * @returns {Child[][]} The parts of each line.
 */
function highlight(script) {
  // The copy must have the width of the original, so a hidden character gets a single sign.
  const text = script.replace(HIDDEN, (found) => (found === "\n" || found === "\t" ? found : "\uFFFD"));
  /** @type {Child[][]} */
  const lines = [[]];
  for (const token of text.length > MAX_HIGHLIGHTED ? [text] : text.split(TOKEN)) {
    const kind = text.length > MAX_HIGHLIGHTED ? null : kindOf(token);
    token.split("\n").forEach((part, at) => {
      if (at > 0) lines.push([]);
      if (part) lines.at(-1)?.push(kind ? h("span", { class: kind }, part) : part);
    });
  }
  return lines;
}

/** @type {{script: string, lines: Child[][]}} */
let cached = { script: "", lines: [[]] };

/**
 * @param {string} script
 * @param {number | undefined} wrongLine The line of an error, from 1.
 * @param {(script: string) => void} onChange
 * @param {() => void} onRun
 */
export function editor(script, wrongLine, onChange, onRun) {
  if (cached.script !== script) cached = { script, lines: highlight(script) };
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
