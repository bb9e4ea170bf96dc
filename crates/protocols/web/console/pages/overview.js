// The grid at a glance: the ring, the members, throughput and latency, and doctor's findings.

import { get, server } from "../lib/api.js";
import { control, h } from "../lib/dom.js";
import { bytes, clock, count, counted, duration, rate } from "../lib/format.js";
import { PERIOD_MS, Poll } from "../lib/poll.js";
import { history, record } from "../lib/rates.js";
import { may, session } from "../lib/session.js";
import { RATE, TIME, chart } from "../views/chart.js";
import { badge, card, empty, heading, loaded, notice, prose, route, table, tiles } from "../views/parts.js";
import { colorOf, describeReplicas, ring } from "../views/ring.js";

/** For answers that cost more, or that change rarely. */
const SLOW_PERIOD_MS = 10_000;
const MAX_MOVES = 4;
const IDLE = "No client is writing.";

/** @type {Record<string, import("../views/parts.js").Tone>} */
const TONES = { alive: "good", unreachable: "bad", "not answering": "bad", critical: "bad", warning: "warn" };

/** @typedef {{name: string, of: (sample: import("../lib/rates.js").Sample) => number | null}} Series */
/** @type {Series[]} */
const THROUGHPUT = [{ name: "Pipeline events", of: (at) => at.events }, { name: "Commands", of: (at) => at.commands }];
/** @type {Series[]} */
const LATENCY = [{ name: "Median", of: (at) => at.median }, { name: "99th percentile", of: (at) => at.p99 }];

/**
 * @param {AbortSignal} signal
 * @returns {Page}
 */
export function overview(signal) {
  let shape = "";
  /** @type {Map<string, number>} By name, the requests in a row that a peer has not answered. */
  let misses = new Map();
  let showsPartitions = false;
  /** @type {Poll<Doctor> | undefined} */
  const doctor = may("read") ? new Poll(signal, "/doctor", () => SLOW_PERIOD_MS) : undefined;
  /** @type {Poll<Stats>} Answered without a quorum, so it shows which peers are down when nothing else can. */
  const stats = new Poll(signal, async () => {
    /** @type {Stats} */
    const answer = await get("/stats", signal);
    record(answer);
    misses = new Map(answer.peers.map(({ name, up }) => [name, up ? 0 : (misses.get(name) ?? 0) + 1]));
    // Doctor's findings should not lag behind a peer that has gone or come.
    const now = answer.peers.map(({ id, up }) => `${id} ${up}`).join();
    if (shape && shape !== now) doctor?.refresh();
    shape = now;
    return answer;
  });
  /** @type {Poll<{members: Member[]}>} */
  const members = new Poll(signal, "/members");
  /** @type {Poll<{partitions: Partition[]}>} */
  const partitions = new Poll(signal, "/partitions");
  /** @type {Poll<Rebalance>} */
  const rebalance = new Poll(signal, "/rebalance");
  /** @type {Poll<{pipelines: Pipeline[]}>} */
  const pipelines = new Poll(signal, "/pipelines", () => 2 * PERIOD_MS);

  function view() {
    const peers = stats.value?.peers ?? [];
    const known = members.value?.members ?? [];
    known.forEach(({ name }) => colorOf(name));
    const down = new Set([
      // One late answer does not make a peer count as down.
      ...peers.map(({ name }) => name).filter((name) => (misses.get(name) ?? 0) > 1),
      ...known.filter(({ state }) => state === "unreachable").map(({ name }) => name),
    ]);
    const all = partitions.value?.partitions;
    const ontoggle = (/** @type {Event} */ event) => (showsPartitions = control(event).hasAttribute("open"));
    const placement = loaded(partitions, ({ partitions }) => [
      ring(partitions, down, condition(partitions, down).text),
      h("p.hint.centered", null, "Outer track: leaders. Inner tracks: other replicas."),
    ]);
    const silent = peers.filter(({ figures }) => figures === null).map(({ name }) => name);
    const start = server.isDev && session.value?.sql;
    return [
      heading(
        "Overview",
        silent.length ? `The charts leave out ${silent.join(", ")}.` : "Peers, partitions and load of the whole grid.",
        start && h("a.button.primary", { href: route("sql") }, "Create a pipeline in SQL"),
      ),
      h("div", { class: [stats, members, partitions, pipelines].some((poll) => poll.isStale) && "stale" }, [
        headlines(members.value?.members, all, pipelines.value?.pipelines, down),
      ]),
      h(
        "div.columns",
        null,
        card("Ring", null, placement, rebalance.value && !rebalance.isStale && moves(rebalance.value)),
        h("div.stack", null, [
          chart("Throughput", history, THROUGHPUT, RATE),
          chart("Write latency", history, LATENCY, TIME, server.isDev ? `${IDLE} Try “Start load”.` : IDLE),
        ]),
      ),
      card("Members", null, loaded(members, ({ members }) => memberTable(members, peers, down))),
      card(
        "Doctor",
        doctor?.value && `Checked at ${clock(doctor.updated)}`,
        doctor ? loaded(doctor, findings) : empty("Doctor's findings need the grant ", h("code", null, "read"), "."),
      ),
      h("details.card", { ontoggle }, [
        h("summary", null, "All partitions"),
        showsPartitions && all && partitionTable(all),
      ]),
    ];
  }
  return { title: "Overview", view };
}

/**
 * @param {Partition[]} partitions
 * @param {Set<string>} down
 * @returns {{text: string, tone: import("../views/parts.js").Tone}}
 */
function condition(partitions, down) {
  const number = (/** @type {(partition: Partition) => boolean} */ holds) => partitions.filter(holds).length;
  const leaderless = number(({ leader }) => leader === null || down.has(leader));
  const moving = number(({ replicas }) => replicas.some(({ state }) => state !== "holding"));
  const short = number((one) => one.under_replicated > 0 || one.replicas.some(({ name }) => down.has(name)));
  if (leaderless) return { text: `${leaderless} without a leader`, tone: "bad" };
  if (short) return { text: `${short} under-replicated`, tone: "warn" };
  return moving ? { text: `${moving} moving`, tone: "info" } : { text: "fully replicated", tone: "good" };
}

/**
 * @param {Member[] | undefined} members
 * @param {Partition[] | undefined} partitions
 * @param {Pipeline[] | undefined} pipelines
 * @param {Set<string>} down
 */
function headlines(members, partitions, pipelines, down) {
  const state = partitions && condition(partitions, down);
  const number = (/** @type {string} */ state) => pipelines?.filter((one) => one.state === state).length ?? 0;
  const sum = (/** @type {"rows" | "bytes"} */ field) => partitions?.reduce((sum, one) => sum + one[field], 0) ?? 0;
  const others = ["failed", "paused", "finished"].filter(number).map((state) => `${number(state)} ${state}`);
  return tiles([
    {
      label: "Peers up",
      value: members ? `${members.filter(({ name }) => !down.has(name)).length} of ${members.length}` : "–",
      note: members && (down.size ? `${[...down].join(", ")} down` : "none down"),
      tone: down.size ? "bad" : "good",
    },
    { label: "Partitions", value: partitions ? count(partitions.length) : "–", note: state?.text, tone: state?.tone },
    {
      label: "Pipelines running",
      value: pipelines ? count(number("running")) : "–",
      note: h("a", { href: route("pipelines") }, others.join(", ") || "show pipelines"),
      tone: number("failed") > 0 && "bad",
    },
    {
      label: "Stored",
      // A partition's size comes from its leader.
      value: partitions && state?.tone !== "bad" ? bytes(sum("bytes")) : "–",
      note: partitions && (state?.tone === "bad" ? "unknown without all leaders" : counted(sum("rows"), "row")),
    },
  ]);
}

/** @param {Partitioning} partitioning */
function repartitioning({ wanted, reason, left, obstacle, failure, changes }) {
  const rows = changes.map(({ parents, children, bytes_copied, bytes }) => {
    const what = parents.length === 1
      ? `Partition ${parents.join()} splits into ${children.join(", ")}`
      : `Partitions ${parents.join(", ")} merge into ${children.join()}`;
    const progress = bytes > 0 ? { max: bytes, value: bytes_copied } : {};
    return h("li", { key: what }, h("span.spacer", null, what), h("progress", { ...progress, "aria-label": what }));
  });
  return [
    left > 0 && h("p.hint", null, `Changing to ${counted(wanted, "partition")}: ${reason}. ${left} left to replace.`),
    obstacle && notice("warn", prose(`The change waits: ${obstacle}.`)),
    failure && notice("warn", prose(`The last attempt failed, and the grid tries again: ${failure}.`)),
    rows.length > 0 && h("ul.moves", { "aria-label": "Splits and merges" }, rows),
  ];
}

/** @param {Rebalance} rebalance */
function moves({ moves, pause, partitioning }) {
  const rows = moves.slice(0, MAX_MOVES).map((move) => {
    const path = [move.leaving.join(", "), move.coming.join(", ") || "removed"].filter(Boolean).join(" → ");
    const progress = move.bytes_total > 0 ? { max: move.bytes_total, value: move.bytes_done } : {};
    return h(
      "li",
      { key: move.partition },
      h("span.spacer", null, `Partition ${move.partition}: ${path}`),
      h("span.hint", null, move.paused ? "paused" : move.step),
      h("progress", { ...progress, "aria-label": `Move of partition ${move.partition}` }),
    );
  });
  return [
    pause && notice("warn", `Rebalancing was paused by ${pause.by}.`),
    ...repartitioning(partitioning),
    rows.length > 0 && h("ul.moves", { "aria-label": "Moves" }, rows),
    moves.length > MAX_MOVES && h("p.hint", null, `and ${counted(moves.length - MAX_MOVES, "more move")}`),
  ];
}

/**
 * @param {Member[]} members
 * @param {PeerStats[]} peers
 * @param {Set<string>} down
 */
function memberTable(members, peers, down) {
  const statsOf = (/** @type {Member} */ member) => peers.find(({ id }) => id === member.id);
  /** @param {(figures: Figures, member: Member) => string} format */
  const figure = (format) => (/** @type {Member} */ member) => {
    const figures = statsOf(member)?.figures;
    return figures ? format(figures, member) : "–";
  };
  const state = (/** @type {Member} */ member) => {
    const text = member.state === "alive" && down.has(member.name) ? "not answering" : member.state;
    return [
      h("span", { title: statsOf(member)?.error }, badge(TONES[text] ?? "info", text)),
      member.drained && badge("plain", "drained"),
      member.no_data && badge("plain", "no data"),
      member.trouble && badge("bad", member.trouble),
    ];
  };
  const commands = figure((_, { id }) => {
    const perSecond = history.at(-1)?.commandsByPeer.get(id);
    return perSecond === undefined ? "–" : rate(perSecond);
  });
  const memory = figure(({ memory_resident: resident }) => (resident === undefined ? "–" : bytes(resident)));
  const data = figure(({ memory_used: used, memory_limit: limit }) => {
    return limit ? `${bytes(used)} of ${bytes(limit)}` : bytes(used);
  });
  return table("Members", members, ({ id }) => id, [
    { title: "Peer", cell: ({ name }) => [h("span.swatch", { class: colorOf(name) }), h("strong", null, name)] },
    { title: "State", cell: state },
    { title: "Address", cell: ({ address, zone }) => [h("code", null, address), zone && ` in ${zone}`] },
    { title: "Leaders", class: "number", cell: ({ leaders }) => count(leaders) },
    { title: "Replicas", class: "number", cell: ({ replicas }) => count(replicas) },
    { title: "Commands", class: "number", cell: commands },
    { title: "Memory", class: "number", cell: memory },
    { title: "Data in memory", class: "number", cell: data },
    { title: "Uptime", class: "number", cell: figure(({ uptime_ms }) => duration(uptime_ms - (uptime_ms % 1000))) },
  ]);
}

/** @param {Partition[]} partitions */
function partitionTable(partitions) {
  return table("Partitions", partitions, ({ id }) => id, [
    { title: "Partition", cell: ({ id }) => id },
    { title: "Slots", cell: ({ first_slot, last_slot }) => `${first_slot}–${last_slot}` },
    { title: "Leader", cell: ({ leader }) => leader ?? badge("bad", "none") },
    { title: "Replicas", cell: describeReplicas },
    { title: "Rows", class: "number", cell: ({ rows }) => count(rows) },
    { title: "Size", class: "number", cell: (partition) => bytes(partition.bytes) },
  ]);
}

/** @param {Doctor} doctor */
function findings({ findings }) {
  if (findings.length === 0) return h("p", null, badge("good", "healthy"), " Doctor has found nothing to fix.");
  const item = (/** @type {Finding} */ { severity, kind, what, evidence, remedy, command }) => h(
    "li",
    { key: kind },
    h("div", null, badge(TONES[severity] ?? "info", severity)),
    h(
      "div",
      null,
      h("p", null, h("strong", null, prose(what))),
      evidence.map((line) => h("p.hint", null, line)),
      h("p", null, prose(remedy)),
      command && h("p", null, h("code", null, command)),
    ),
  );
  return h("ul.findings", null, findings.map(item));
}
