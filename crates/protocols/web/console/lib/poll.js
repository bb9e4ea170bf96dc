// Keeps answers of the API fresh for as long as a page shows them and the tab is visible.

import { ApiError, get } from "./api.js";
import { redraw } from "./dom.js";

/** The usual interval between two requests. */
export const PERIOD_MS = 2000;
/** A request that takes longer makes its data count as stale. */
const SLOW_MS = 4000;

/** @type {Set<Poll<unknown>>} */
const active = new Set();

/**
 * The latest answer to a repeated request. It keeps its value when a request fails.
 * @template T
 */
export class Poll {
  /** @type {T | undefined} */
  value;
  /** @type {ApiError | undefined} */
  error;
  /** When the value arrived. */
  updated = 0;
  isSlow = false;
  #load;
  #period;
  #signal;
  #timer = 0;
  #round = 0;
  #isLoading = false;

  /**
   * @param {AbortSignal} signal Ends the polling.
   * @param {string | (() => Promise<T>)} source A path of the API, or a function that asks it.
   * @param {() => number} period The time until the next request; `Infinity` for none.
   */
  constructor(signal, source, period = () => PERIOD_MS) {
    this.#load = typeof source === "string" ? () => /** @type {Promise<T>} */ (get(source, signal)) : source;
    this.#period = period;
    this.#signal = signal;
    active.add(this);
    signal.addEventListener("abort", () => active.delete(this));
    const resume = () => this.#isLoading || (period() === Infinity && !this.isUnavailable) || this.refresh();
    document.addEventListener("visibilitychange", resume, { signal });
    void this.#ask();
  }

  /** Asks now. The answer to a request in progress is dropped. */
  refresh() {
    clearTimeout(this.#timer);
    if (!document.hidden) void this.#ask();
  }

  async #ask() {
    if (this.#signal.aborted) return;
    const round = ++this.#round;
    this.#isLoading = true;
    this.#timer = setTimeout(() => {
      this.isSlow = true;
      redraw();
    }, SLOW_MS);
    const outcome = await this.#load().then((value) => ({ value }), (error) => ApiError.from(error));
    if (round !== this.#round) return;
    clearTimeout(this.#timer);
    this.#isLoading = this.isSlow = false;
    if (outcome instanceof ApiError) {
      this.error = outcome;
      // What was removed, or may no longer be read, must not stay on the page.
      if (!this.isUnavailable) this.value = undefined;
    } else {
      [this.value, this.error, this.updated] = [outcome.value, undefined, Date.now()];
    }
    const period = this.isUnavailable ? Math.min(PERIOD_MS, this.#period()) : this.#period();
    if (period < Infinity) this.#timer = setTimeout(() => this.refresh(), period);
    redraw();
  }

  /** Whether the last request failed for a reason that may pass. */
  get isUnavailable() {
    return this.error?.isUnavailable ?? false;
  }

  get isStale() {
    return this.value !== undefined && (this.isSlow || this.isUnavailable);
  }
}

/** The stale answer that is oldest, if there is any. */
export function stalest() {
  return [...active].filter((poll) => poll.isStale).sort((a, b) => a.updated - b.updated).at(0);
}

/** Asks everything again, after a change. */
export function refreshAll() {
  for (const poll of active) poll.refresh();
}
