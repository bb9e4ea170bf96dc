// Turns the peers' counters into the rates and latency quantiles of the charts.

import { MAX_GAP_MS, keep } from "./history.js";

/**
 * @typedef {object} Sample
 * @property {number} time
 * @property {number} commands Per second.
 * @property {number} events Per second.
 * @property {number | null} median Commit latency in milliseconds; null without commits.
 * @property {number | null} p99
 * @property {Map<string, number>} commandsByPeer By the peer's id.
 */

/** @type {Sample[]} */
export const history = [];
/** @type {Stats | undefined} */
let previous;

/**
 * Interpolates a quantile within its bucket, in milliseconds.
 * @param {number[]} counts
 * @param {number[]} bounds In microseconds. The last bucket has none, and counts as the highest.
 * @param {number} share
 */
function quantile(counts, bounds, share) {
  let rank = share * counts.reduce((sum, count) => sum + count, 0);
  for (const [at, count] of counts.entries()) {
    if (count > 0 && rank <= count) {
      const lower = bounds[at - 1] ?? 0;
      return (lower + (((bounds[at] ?? lower) - lower) * rank) / count) / 1000;
    }
    rank -= count;
  }
  return null;
}

/**
 * Adds a reading. Only peers that were in the last one too, and have not restarted since, contribute.
 * @param {Stats} stats
 */
export function record(stats) {
  const time = Date.now();
  const commits = [...stats.latency_bounds_us, 0].fill(0);
  /** @type {Map<string, number>} */
  const commandsByPeer = new Map();
  let [commands, events] = [0, 0];
  for (const { id, figures: now } of stats.peers) {
    const then = previous?.peers.find((peer) => peer.id === id)?.figures;
    if (!now || !then || now.incarnation !== then.incarnation) continue;
    const ms = now.uptime_ms - then.uptime_ms;
    if (ms <= 0 || ms > MAX_GAP_MS) continue;
    const own = (Math.max(0, now.commands - then.commands) * 1000) / ms;
    commandsByPeer.set(id, own);
    commands += own;
    events += (Math.max(0, now.pipeline_events - then.pipeline_events) * 1000) / ms;
    now.commit_latency.forEach((count, at) => (commits[at] += Math.max(0, count - then.commit_latency[at])));
  }
  previous = stats;
  if (commandsByPeer.size === 0) return;
  const [median, p99] = [0.5, 0.99].map((share) => quantile(commits, stats.latency_bounds_us, share));
  keep(history, { time, commands, events, median, p99, commandsByPeer });
}

/**
 * The consoles of the other peers in the last reading, for when this one is down.
 * @param {string | undefined} own This peer's name.
 */
export function otherConsoles(own) {
  return (previous?.peers ?? []).flatMap(({ name, http }) => {
    return name !== own && http !== null && /^https?:\/\//.test(http) ? [{ name, url: http }] : [];
  });
}
