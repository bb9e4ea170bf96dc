// Runs the console's own SQL, whose results are small and final.

import { ApiError, limited, lines } from "./api.js";

/** @typedef {{start: SqlStart, rows: (string | null)[][]}} Answer */

/**
 * A name as SQL. It is always quoted, as any word may be a keyword.
 * @param {string} name
 */
export function quoted(name) {
  return `\`${name.replaceAll("`", "``")}\``;
}

/**
 * Runs statements in one request, and yields the answer to each. The first that fails throws an `ApiError`.
 * @param {string[]} statements
 * @param {AbortSignal} signal
 * @param {string} [session]
 * @returns {AsyncGenerator<Answer>}
 */
export async function* answers(statements, signal, session) {
  /** @type {Answer | undefined} */
  let answer;
  let isDone = false;
  for await (const line of lines("/sql", { script: statements.join(";\n"), session, as_text: true }, limited(signal))) {
    if (line.type === "start") answer = { start: line, rows: [] };
    else if (line.type === "rows") for (const { values } of line.rows) answer?.rows.push(values);
    else if (line.type === "end" && answer) yield answer;
    else if (line.type === "error") throw new ApiError(line.error.retry ? 503 : 400, line.error);
    else if (line.type === "done") isDone = true;
  }
  if (!isDone) throw ApiError.from(undefined);
}

/**
 * The rows of each of some statements that show the catalogue, whose values are all text.
 * @param {string[]} statements
 * @param {AbortSignal} signal
 * @param {string} [session]
 */
export async function show(statements, signal, session) {
  const all = [];
  for await (const answer of answers(statements, signal, session)) all.push(textRows(answer));
  return all;
}

/** @param {Answer} answer */
export function textRows({ rows }) {
  return rows.map((values) => values.map((value) => value ?? ""));
}
