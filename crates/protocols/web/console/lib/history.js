// Keeps the samples behind the charts, and goes on sampling while another page is shown.

import { ApiError, get } from "./api.js";

/** How long a sample is kept. */
export const HISTORY_MS = 600_000;
/** Two readings that lie further apart, as around the time that a tab was hidden, give no rate. */
export const MAX_GAP_MS = 15_000;
const MAX_SAMPLES = 600;
const BACKGROUND_MS = 4000;

/**
 * Appends a sample, and drops those that are too old or too many.
 * @template {{time: number}} T
 * @param {T[]} samples Oldest first.
 * @param {T} sample
 */
export function keep(samples, sample) {
  samples.push(sample);
  while (samples.length > MAX_SAMPLES || samples[0].time < sample.time - HISTORY_MS) samples.shift();
}

/**
 * Repeats a request for a chart that is not shown, while the tab is visible. A failure leaves a gap in the chart.
 * The sampling ends when its subject is gone or may not be read.
 * @template T
 * @param {AbortSignal} signal Ends the sampling.
 * @param {string} path
 * @param {(answer: T) => void} record
 * @param {() => boolean} isWanted
 */
export async function sampleInBackground(signal, path, record, isWanted = () => true) {
  // The first wait is short, as the page that was left may have been about to ask.
  for (let wait = BACKGROUND_MS / 2; !signal.aborted; wait = BACKGROUND_MS) {
    await new Promise((resolve) => setTimeout(resolve, wait));
    if (signal.aborted || document.hidden || !isWanted()) continue;
    try {
      record(await get(path, signal));
    } catch (error) {
      if ([403, 404].includes(ApiError.from(error).status)) return;
    }
  }
}
