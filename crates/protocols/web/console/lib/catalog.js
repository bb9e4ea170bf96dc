// The tables, views and maps that the user may read, and what reads and writes them. It takes three requests, however
// many there are.

import { get } from "./api.js";
import { Poll } from "./poll.js";
import { show } from "./query.js";

const PERIOD_MS = 10_000;
/** A large catalogue takes the peer long to list, so the pause is at least this many times the last answer's time. */
const PAUSE_FACTOR = 20;

/**
 * @typedef {object} Item A node of the lineage.
 * @property {string} name
 * @property {"table" | "table or map" | "view" | "materialized view" | "job" | "unlisted"} kind The lists do not tell
 *   a table with its own map from a bare map. What is read but not listed may be temporary, dropped or forbidden.
 * @property {Pipeline} [pipeline] Of a job, or of a materialized view.
 * @property {Set<Item>} inputs
 * @property {Set<Item>} outputs
 */

/** @typedef {{tables: Map<string, Item>, maps: Set<string>}} Catalog */

/**
 * What a pipeline's arguments say about its SQL and its tables.
 * @param {Pipeline} pipeline
 * @returns {{statement?: string, reads: string[], writes: string[]}}
 */
export function jobOf({ kind, arguments: given }) {
  const { statement, reads, writes, map } = Object(given);
  const names = (/** @type {unknown} */ list) => (Array.isArray(list) ? list.map(String) : []);
  if (kind === "redis-hashes") return { reads: [String(map)], writes: ["redis"] };
  if (kind !== "sql") return { reads: [], writes: [] };
  return { statement: statement ? String(statement) : undefined, reads: names(reads), writes: names(writes) };
}

/**
 * The item of a name, which is added if it is missing.
 * @param {Map<string, Item>} items
 * @param {string} name
 * @param {Item["kind"]} kind
 */
function itemIn(items, name, kind) {
  const item = items.get(name) ?? { name, kind, inputs: new Set(), outputs: new Set() };
  items.set(name, item);
  return item;
}

/**
 * @param {Item} from
 * @param {Item} to
 */
function connect(from, to) {
  from.outputs.add(to);
  to.inputs.add(from);
}

/**
 * @param {string[][][]} shown The rows of `SHOW TABLES`, `SHOW VIEWS` and `SHOW DEPENDENCIES`.
 * @param {Set<string>} maps
 * @param {Pipeline[]} pipelines
 * @returns {Catalog}
 */
function assemble([names, views, dependencies], maps, pipelines) {
  /** @type {Map<string, Item>[]} Jobs and tables may have the same names. */
  const [tables, jobs, unlisted] = [new Map(), new Map(), new Map()];
  for (const [name] of names) itemIn(tables, name, maps.has(name) ? "table or map" : "table");
  for (const [name] of views) itemIn(tables, name, "view").kind = "view";
  const table = (/** @type {string} */ name) => {
    const map = name.startsWith("maps.") ? tables.get(name.slice("maps.".length)) : undefined;
    return tables.get(name) ?? (map?.kind === "view" ? undefined : map) ?? itemIn(unlisted, name, "unlisted");
  };
  for (const [name, kind, reads] of dependencies) {
    const reader = kind === "job" ? itemIn(jobs, name, "job") : table(name);
    if (kind === "materialized view") reader.kind = kind;
    connect(table(reads), reader);
  }
  for (const pipeline of pipelines) {
    const { reads, writes } = jobOf(pipeline);
    // A materialized view and its job are one node.
    const view = pipeline.name === `view-${writes[0]}` ? tables.get(writes[0]) : undefined;
    if (view?.kind.endsWith("view")) {
      Object.assign(view, { kind: "materialized view", pipeline });
      continue;
    }
    const job = Object.assign(itemIn(jobs, pipeline.name, "job"), { pipeline });
    for (const name of reads) connect(table(name), job);
    for (const name of writes) connect(job, table(name));
  }
  return { tables, maps };
}

/** @param {AbortSignal} signal */
export function pollCatalog(signal) {
  let period = PERIOD_MS;
  const load = async () => {
    const began = performance.now();
    /** @type {[string[][][], {maps: MapInfo[]}, {pipelines: Pipeline[]}]} */
    const [shown, { maps }, { pipelines }] = await Promise.all([
      show(["SHOW TABLES", "SHOW VIEWS", "SHOW DEPENDENCIES"], signal),
      get("/maps", signal),
      get("/pipelines", signal),
    ]);
    period = Math.max(PERIOD_MS, PAUSE_FACTOR * (performance.now() - began));
    return assemble(shown, new Set(maps.map(({ name }) => name)), pipelines);
  };
  return new Poll(signal, load, () => period);
}
