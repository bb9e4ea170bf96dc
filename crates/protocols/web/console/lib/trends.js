// The histories of the pipelines that were opened last.

import { segment } from "./api.js";
import { HISTORY_MS, MAX_GAP_MS, keep, sampleInBackground } from "./history.js";

/** Each costs a request to every partition while it is sampled. */
const MAX_PIPELINES = 5;
/** The stage that stores them. */
const DEAD_LETTERS = "dead-letters";

/**
 * A figure is null if the pipeline has none, or if a partition did not answer.
 * @typedef {object} Sample
 * @property {number} time
 * @property {number | null} input Events per second.
 * @property {number | null} output
 * @property {number | null} lag Of the watermark, in milliseconds.
 * @property {number | null} backlog Bytes of changes that its sources have yet to read.
 * @property {number | null} errors Those that are being retried, and the one that has stopped it.
 * @property {number | null} deadLetters Per second.
 */

/** @param {number[]} values */
const sum = (values) => values.reduce((sum, value) => sum + value, 0);

/**
 * The figures of a pipeline as a whole.
 * @param {PipelineReport} report
 */
export function totals({ stages, edges, error }) {
  const sources = stages.filter(({ uid }) => !edges.some(({ to }) => to === uid));
  const senders = new Set(edges.filter(({ to }) => to !== DEAD_LETTERS).map(({ from }) => from));
  const sinks = stages.filter(({ uid }) => uid !== DEAD_LETTERS && !senders.has(uid));
  const lags = stages.flatMap((stage) => stage.watermark_lag_ms ?? []);
  const backlogs = sources.flatMap((stage) => stage.gauges.backlog_bytes ?? []);
  return {
    read: sum(sources.map((stage) => stage.events_in)),
    input: sum(sources.map((stage) => stage.rate)),
    output: sum(sinks.map((stage) => stage.rate)),
    lag: lags.length ? Math.max(...lags) : null,
    backlog: backlogs.length ? sum(backlogs) : null,
    errors: sum(stages.map((stage) => stage.errors.length)) + (error ? 1 : 0),
    dead: sum(stages.map((stage) => stage.dead_letters)),
  };
}

export class Trend {
  /** @type {Sample[]} */
  samples = [];
  #launched = 0;
  /** @type {{time: number, dead: number} | undefined} The last complete reading. */
  #previous;
  #background = new AbortController();

  /** @param {PipelineReport} report */
  record(report) {
    // Another pipeline has taken the name.
    if (report.launched_ms !== this.#launched) [this.samples, this.#previous] = [[], undefined];
    this.#launched = report.launched_ms;
    const time = Date.now();
    const { input, output, lag, backlog, errors, dead } = totals(report);
    if (report.missing_partitions.length > 0) {
      const unknown = { input: null, output: null, lag: null, backlog: null, deadLetters: null };
      keep(this.samples, { time, ...unknown, errors: errors || null });
      return;
    }
    const before = this.#previous ?? { time, dead };
    const ms = time - before.time;
    const deadLetters = ms > 0 && ms <= MAX_GAP_MS ? (Math.max(0, dead - before.dead) * 1000) / ms : null;
    this.#previous = { time, dead };
    keep(this.samples, { time, input, output, lag, backlog, errors, deadLetters });
  }

  /**
   * Goes on sampling after the page was left, for as long as a sample is kept.
   * @param {string} name
   */
  continue(name) {
    this.#background = new AbortController();
    const signal = AbortSignal.any([this.#background.signal, AbortSignal.timeout(HISTORY_MS)]);
    const record = (/** @type {PipelineReport} */ report) => this.record(report);
    void sampleInBackground(signal, `/pipelines/${segment(name)}`, record);
  }

  stop() {
    this.#background.abort();
  }
}

/** @type {Map<string, Trend>} The one that was opened last comes last. */
const trends = new Map();

/**
 * The history of a pipeline, for a page that records its own readings until it is left.
 * @param {AbortSignal} signal The page's.
 * @param {string} name
 */
export function openTrend(signal, name) {
  const trend = trends.get(name) ?? new Trend();
  forgetTrend(name);
  trends.set(name, trend);
  [...trends.keys()].slice(0, -MAX_PIPELINES).forEach(forgetTrend);
  signal.addEventListener("abort", () => trends.has(name) && trend.continue(name));
  return trend;
}

/** @param {string} name */
export function forgetTrend(name) {
  trends.get(name)?.stop();
  trends.delete(name);
}
