// The result of one SQL statement: the rows that remain after its changes so far.

/** The most rows that are kept. */
export const MAX_ROWS = 500;

/** @typedef {{id: number, text: string, values: (string | null)[]}} Row */

export class Result {
  /** @type {Row[]} */
  rows = [];
  /** Rows of the result that are not kept. */
  omitted = 0;
  changes = 0;
  isComplete = false;
  /** @type {Row | undefined} The row that the next change replaces in place. */
  #replaced;
  /** @type {string[]} Retractions that have overtaken their rows, which come from another partition. */
  #early = [];

  /** @param {SqlStart} start */
  constructor(start) {
    this.start = start;
    /** Of an endless stream of inserts, the newest rows are kept; otherwise the first. */
    this.keepsNewest = !start.bounded && !start.updating;
  }

  /** @param {SqlChange} change */
  apply({ change, values }) {
    const row = { id: ++this.changes, text: JSON.stringify(values), values };
    const replaced = this.#replaced;
    this.#replaced = undefined;
    const isAdded = change === "insert" || change === "update_after";
    const early = isAdded ? this.#early.indexOf(row.text) : -1;
    if (replaced && change === "update_after" && early < 0) {
      Object.assign(replaced, { text: row.text, values });
      return;
    }
    if (replaced) this.#remove(replaced);
    if (early >= 0) this.#early.splice(early, 1);
    else if (isAdded) this.#add(row);
    else this.#retract(row.text, change === "update_before");
  }

  end() {
    if (this.#replaced) this.#remove(this.#replaced);
    this.isComplete = true;
  }

  /** @param {Row} row */
  #add(row) {
    if (this.keepsNewest) this.rows.unshift(row);
    else this.rows.push(row);
    if (this.rows.length > MAX_ROWS) {
      this.rows.pop();
      this.omitted += 1;
    }
  }

  /**
   * @param {string} text
   * @param {boolean} isUpdate
   */
  #retract(text, isUpdate) {
    const row = this.rows.find((row) => row.text === text);
    if (row && isUpdate) this.#replaced = row;
    else if (row) this.#remove(row);
    else if (this.omitted > 0) this.omitted -= 1;
    else if (this.#early.length < MAX_ROWS) this.#early.push(text);
  }

  /** @param {Row} row */
  #remove(row) {
    this.rows.splice(this.rows.indexOf(row), 1);
  }
}
