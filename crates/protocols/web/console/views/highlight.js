// SQL with its keywords, literals and comments in color.

import { h } from "../lib/dom.js";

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
 * @param {string} text
 * @returns {Child[][]} The parts of each line.
 */
export function highlight(text) {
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

/**
 * A statement to be read.
 * @param {string} text
 */
export function statement(text) {
  const lines = highlight(text.replaceAll("\r\n", "\n"));
  return h("pre.statement", { tabindex: 0 }, lines.map((parts, at) => [at > 0 && "\n", parts]));
}
