// The columns of the tables that a page draws. All that are missing in a frame are asked for in one request.

import { ApiError } from "./api.js";
import { redraw } from "./dom.js";
import { answers, quoted, textRows } from "./query.js";

const RETRY_MS = 5000;

/**
 * @typedef {object} Description
 * @property {{name: string, type: string, isNullable: boolean, extras: string, watermark: string}[]} columns
 * @property {string} key The names of its key's columns, or nothing.
 * @property {boolean} isMap Whether it has no definition, so that its columns were inferred.
 */

/**
 * @param {string[][]} rows Of `DESCRIBE`.
 * @returns {Description}
 */
export function description(rows) {
  const key = rows.find((row) => row[3])?.[3].slice("PRI(".length, -1) ?? "";
  const columns = rows.map(([name, type, nullable, , extras, watermark]) => {
    return { name, type, isNullable: nullable === "true", extras, watermark };
  });
  return { columns, key, isMap: key === "__key" };
}

export class Columns {
  /** @type {Map<string, {outcome: Description | ApiError, expires: number}>} */
  #known = new Map();
  /** @type {Set<string>} */
  #wanted = new Set();
  #isLoading = false;
  #signal;
  #session;

  /**
   * @param {AbortSignal} signal
   * @param {() => string | undefined} session The SQL session, for its temporary tables.
   */
  constructor(signal, session = () => undefined) {
    this.#signal = signal;
    this.#session = session;
  }

  /**
   * What is known of a table. The page is drawn again when there is more.
   * @param {string} name
   */
  of(name) {
    const known = this.#known.get(name);
    if (!this.#isLoading && (known?.expires ?? 0) < Date.now()) {
      if (this.#wanted.size === 0) queueMicrotask(() => this.#load());
      this.#wanted.add(name);
    }
    return known?.outcome;
  }

  /** Makes `of` ask again. It returns the old answer meanwhile. */
  expire() {
    for (const known of this.#known.values()) known.expires = 0;
  }

  async #load() {
    const names = [...this.#wanted];
    this.#wanted.clear();
    this.#isLoading = true;
    try {
      for await (const answer of answers(names.map(describe), this.#signal, this.#session())) {
        this.#known.set(names.shift() ?? "", { outcome: description(textRows(answer)), expires: Infinity });
      }
    } catch (error) {
      const outcome = ApiError.from(error);
      const expires = outcome.isUnavailable ? Date.now() + RETRY_MS : Infinity;
      // A script ends at the table that fails. The next frame asks for the rest, unless they would fail too.
      for (const name of outcome.isUnavailable ? names : names.slice(0, 1)) this.#known.set(name, { outcome, expires });
    }
    this.#isLoading = false;
    redraw();
  }
}

/** @param {string} name */
export function describe(name) {
  return `DESCRIBE ${quoted(name)}`;
}
