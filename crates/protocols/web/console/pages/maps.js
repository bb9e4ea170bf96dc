// The list of maps, and the entries of one.

import { segment } from "../lib/api.js";
import { control, h } from "../lib/dom.js";
import { bytes, counted, duration } from "../lib/format.js";
import { Poll } from "../lib/poll.js";
import { may } from "../lib/session.js";
import { Entries } from "../views/entries.js";
import { card, empty, heading, loaded, route, table } from "../views/parts.js";

const LIST_PERIOD_MS = 5000;
/** Counting a map's entries asks every partition. */
const COUNT_PERIOD_MS = 15_000;

/** @param {MapInfo} map */
function settings({ ttl_ms, max_entries, max_bytes, eviction, replicated }) {
  const all = [
    ttl_ms > 0 && `expires after ${duration(ttl_ms)}`,
    max_entries > 0 && `at most ${counted(max_entries, "entry", "entries")}`,
    max_bytes > 0 && `at most ${bytes(max_bytes)}`,
    eviction !== "none" && `${eviction.toUpperCase()} eviction`,
    replicated && "copied to every peer",
  ];
  return all.filter(Boolean);
}

/**
 * @param {AbortSignal} signal
 * @returns {Page}
 */
export function maps(signal) {
  /** @type {Poll<{maps: MapInfo[]}>} */
  const poll = new Poll(signal, "/maps", () => LIST_PERIOD_MS);
  let filter = "";
  const oninput = (/** @type {Event} */ event) => (filter = control(event).value.toLowerCase());
  const list = (/** @type {MapInfo[]} */ all) => {
    if (all.length === 0) {
      if (!may("read")) return empty("There are no maps that you may read.");
      return empty("There are no maps. Create one with ", h("code", null, "keystead put MAP KEY VALUE"), ".");
    }
    const matching = all.filter(({ name }) => name.toLowerCase().includes(filter));
    if (matching.length === 0) return empty("No map has such a name.");
    return table("Maps", matching.sort((a, b) => a.name.localeCompare(b.name)), ({ name }) => name, [
      { title: "Name", cell: ({ name }) => h("a.name", { href: route("maps", name) }, name) },
      { title: "Keys", cell: ({ keys }) => h("code", null, keys) },
      { title: "Values", cell: ({ values }) => h("code", null, values) },
      { title: "Settings", cell: (map) => settings(map).join(", ") || "–" },
    ]);
  };
  const search = h("input", { type: "search", "aria-label": "Filter by name", placeholder: "Filter by name", oninput });
  const view = () => [
    heading("Maps", "Open a map to browse its entries or look up a key.", search),
    h("section.card", null, loaded(poll, ({ maps }) => list(maps))),
  ];
  return { title: "Maps", view };
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 * @returns {Page}
 */
export function map(signal, name) {
  const path = `/maps/${segment(name)}`;
  /** @type {Poll<MapInfo>} */
  const poll = new Poll(signal, path, () => COUNT_PERIOD_MS);
  const entries = new Entries(signal, { scan: `${path}/entries`, lookup: `${path}/entry` });
  const summary = (/** @type {MapInfo} */ map) => [
    counted(map.entries ?? 0, "entry", "entries"),
    bytes(map.bytes ?? 0),
    `${map.keys} keys`,
    `${map.values} values`,
    ...settings(map),
  ];
  const view = () => [
    heading(
      [h("a", { href: route("maps") }, "Maps"), h("span.slash", null, "/"), name],
      poll.value && summary(poll.value).join(" · "),
    ),
    card("Entries", "In the order of their partitions", entries.view()),
  ];
  return { title: name, view };
}
