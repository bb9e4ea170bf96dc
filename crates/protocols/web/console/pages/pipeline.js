// One pipeline: its SQL, graph and charts, its state, its savepoints, its plan, and the buttons that control it.

import { get, segment, send } from "../lib/api.js";
import { jobOf } from "../lib/catalog.js";
import { control, h } from "../lib/dom.js";
import { bytes, count, counted, duration, percent, rate, timestamp } from "../lib/format.js";
import { Poll } from "../lib/poll.js";
import { may, session } from "../lib/session.js";
import { forgetTrend, openTrend, totals } from "../lib/trends.js";
import { ask, perform } from "../views/dialogs.js";
import { Entries } from "../views/entries.js";
import { graph, pressureTone, watermarkLag } from "../views/graph.js";
import { statement } from "../views/highlight.js";
import { badge, button, card, empty, heading, loaded, notice, problem, route, table, tiles } from "../views/parts.js";
import { trendCharts } from "../views/trends.js";
import { stateBadge } from "./pipelines.js";

const TABS = { "": "Graph", state: "State", savepoints: "Savepoints", plan: "Plan" };

/** @type {Map<string, string>} By pipeline, the action in progress. It outlasts a change of page. */
const busy = new Map();
/** @type {Map<string, Savepoint>} By pipeline, the savepoint that was last taken from this page. */
const saved = new Map();

/**
 * @param {AbortSignal} signal
 * @param {string} name
 * @param {string} tab
 * @param {string} state The state to show first.
 * @returns {Page}
 */
export function pipeline(signal, name, tab = "", state = "") {
  const trend = openTrend(signal, name);
  const poll = new Poll(signal, async () => {
    /** @type {PipelineReport} */
    const report = await get(pathOf(name), signal);
    trend.record(report);
    return report;
  });
  const content = tab === "state" ? stateTab(signal, name, state)
    : tab === "savepoints" ? savepointTab(signal, name)
    : tab === "plan" ? planTab
    : (/** @type {PipelineReport} */ report) => graphTab(report, trend.samples);
  const tabs = Object.entries(TABS).map(([id, label]) => {
    const href = id ? route("pipelines", name, id) : route("pipelines", name);
    return h("a", { href, "aria-current": id === tab && "page" }, label);
  });
  const view = () => {
    const report = poll.value;
    const title = [h("a", { href: route("pipelines") }, "Pipelines"), h("span.slash", null, "/"), name];
    const summary = report && [stateBadge(report), ` ${report.kind} · launched ${timestamp(report.launched_ms)}`];
    return [
      heading(title, summary, report && actions(report)),
      loaded(poll, (report) => [
        alerts(report),
        headlines(report),
        h("nav.tabs", { "aria-label": "Pipeline" }, tabs),
        content(report),
      ]),
    ];
  };
  return { title: name, view };
}

/** @param {string} name */
function pathOf(name) {
  return `/pipelines/${segment(name)}`;
}

/** @param {PipelineReport} report */
function alerts({ name, error, stages, missing_partitions: missing }) {
  const savepoint = saved.get(name);
  const silent = counted(missing.length, "partition");
  return h(
    "div.stack.alerts",
    { key: "alerts" },
    error && problem(error),
    missing.length > 0 && notice("warn", `The figures are incomplete: ${silent} did not answer.`),
    stages.map(({ uid, errors }) => errors.map((error) => notice("warn", `${uid} is retrying: ${error}`))),
    savepoint && notice("good", "The savepoint is at ", h("code", null, savepoint.url)),
  );
}

/** @param {PipelineReport} report */
function headlines(report) {
  const { stages } = report;
  const { input, read, lag, dead } = totals(report);
  const sum = (/** @type {"state_bytes" | "late"} */ field) => stages.reduce((sum, stage) => sum + stage[field], 0);
  const [fullest] = [...stages].sort((a, b) => b.backpressure - a.backpressure);
  const pressure = fullest?.backpressure ?? 0;
  return tiles([
    { label: "Input", value: rate(input), note: `${counted(read, "event")} read` },
    {
      label: "Watermark lag",
      value: lag === null ? "–" : duration(lag),
      note: lag === null ? "no watermark" : counted(sum("late"), "late event"),
    },
    {
      label: "Backpressure",
      value: percent(pressure),
      note: pressure >= 0.5 ? `${fullest.uid} waits for its receivers` : "receivers keep up",
      tone: pressureTone(pressure),
    },
    {
      label: "State",
      value: bytes(sum("state_bytes")),
      note: dead > 0 ? counted(dead, "dead letter") : "in one replica",
      tone: dead > 0 && "warn",
    },
  ]);
}

/** @param {Pipeline} pipeline */
function sqlCard(pipeline) {
  const { statement: text, reads, writes } = jobOf(pipeline);
  const tables = (/** @type {string} */ verb, /** @type {string[]} */ names) => {
    const links = names.map((name, at) => [at > 0 && ", ", h("a", { href: route("tables", name) }, name)]);
    return names.length > 0 && h("span", null, `${verb} `, links);
  };
  const why = "No text is kept for a streaming SELECT, or if a hint has a secret. An upgraded job may have none.";
  return card("SQL", [tables("Reads", reads), tables("Writes", writes)], text ? statement(text) : empty(why));
}

/**
 * @param {PipelineReport} report
 * @param {import("../lib/trends.js").Sample[]} samples
 */
function graphTab(report, samples) {
  const stage = (/** @type {Stage} */ { uid, label, progress }) => [
    h("strong", null, uid),
    progress && progress.total > 0 && [" ", badge("info", `${percent(progress.done / progress.total)} read`)],
    h("div.hint", null, label),
  ];
  const data = (/** @type {Stage} */ { uid, states, map }) => [
    states[0] && h("a", { href: route("pipelines", report.name, "state", `${uid}/${states[0]}`) }, "Browse state"),
    map && (may("read", "map", map) ? h("a", { href: route("maps", map) }, `Map ${map}`) : `Map ${map}`),
  ];
  const watermark = (/** @type {Stage} */ one) => {
    return h("span", { title: one.watermark_ms !== null && timestamp(one.watermark_ms) }, watermarkLag(one));
  };
  const metrics = report.stages.flatMap(({ uid, counters, gauges }) => {
    return [...Object.entries(counters), ...Object.entries(gauges)].map(([name, value]) => ({ uid, name, value }));
  });
  return [
    report.kind === "sql" && sqlCard(report),
    h("section.card.canvas", { "aria-label": "Graph" }, graph(report)),
    trendCharts(samples),
    card("Stages", null, table("Stages", report.stages, ({ uid }) => uid, [
      { title: "Stage", cell: stage },
      { title: "Rate", class: "number", cell: (one) => rate(one.rate) },
      { title: "In", class: "number", cell: (one) => count(one.events_in) },
      { title: "Out", class: "number", cell: (one) => count(one.events_out) },
      { title: "Late", class: "number", cell: (one) => count(one.late) },
      { title: "Watermark lag", class: "number", cell: watermark },
      { title: "Backpressure", class: "number", cell: (one) => percent(one.backpressure) },
      { title: "State", class: "number", cell: (one) => bytes(one.state_bytes) },
      { title: "Data", cell: data },
    ])),
    metrics.length > 0 && card("Metrics", null, table("Metrics", metrics, ({ uid, name }) => `${uid} ${name}`, [
      { title: "Stage", cell: ({ uid }) => uid },
      { title: "Metric", cell: ({ name }) => name },
      { title: "Value", class: "number", cell: ({ value }) => (value === null ? "–" : count(value)) },
    ])),
  ];
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 * @param {string} chosen
 */
function stateTab(signal, name, chosen) {
  /** @type {{state: string, entries: Entries, stop: AbortController} | undefined} */
  let shown;
  return (/** @type {PipelineReport} */ report) => {
    const states = report.stages.flatMap(({ uid, states }) => states.map((state) => `${uid}/${state}`));
    if (states.length === 0) return card("Keyed state", null, empty("This pipeline has no keyed state."));
    const state = states.includes(chosen) ? chosen : states[0];
    if (shown?.state !== state) {
      shown?.stop.abort();
      const stop = new AbortController();
      const source = { scan: `${pathOf(name)}/state`, lookup: `${pathOf(name)}/state/entry`, state };
      shown = { state, stop, entries: new Entries(AbortSignal.any([signal, stop.signal]), source) };
    }
    const onchange = (/** @type {Event} */ event) => (chosen = control(event).value);
    const select = h("select", { value: state, onchange }, states.map((state) => h("option", null, state)));
    const isOpaque = report.kind === "sql" && !/^group-\d+\/keys$/.test(state);
    return card(
      "Keyed state",
      h("label.check", null, "Stage and state", select),
      isOpaque && h("p.hint", null, "This state is internal to its SQL operator, so each key shows only its size."),
      shown.entries.view(),
    );
  };
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 */
function savepointTab(signal, name) {
  if (!session.value?.savepoint_dir || !may("admin")) {
    const why = may("admin")
      ? ["This peer has no default directory. List another with ", h("code", null, "keystead savepoint list DIR")]
      : ["The list of savepoints needs the grant ", h("code", null, "admin")];
    return () => card("Savepoints", null, empty(why, "."));
  }
  /** @type {Poll<{savepoints: Savepoint[]}>} Listing a store may be slow or billed, so it is not repeated. */
  const poll = new Poll(signal, "/savepoints", () => Infinity);
  const list = (/** @type {Savepoint[]} */ own) => own.length === 0 ? empty("There are no savepoints yet.") : [
    table("Savepoints", own.reverse(), ({ url }) => url, [
      { title: "Taken", class: "nowrap", cell: ({ created_ms }) => timestamp(created_ms) },
      { title: "Type", cell: ({ purpose, problem }) => (problem ? badge("bad", problem) : purpose) },
      { title: "Size", class: "number", cell: (savepoint) => bytes(savepoint.bytes) },
      { title: "Location", cell: ({ url }) => h("code", null, url) },
    ]),
    h("p.hint", null, "To launch from one: ", h("code", null, "keystead pipeline run --from-savepoint LOCATION")),
  ];
  return () => card(
    "Savepoints",
    button("button", "Refresh", () => poll.refresh()),
    loaded(poll, ({ savepoints }) => list(savepoints.filter(({ pipeline }) => pipeline === name))),
  );
}

/** @param {PipelineReport} report */
function planTab({ plan, restored_from, checkpoints }) {
  return card(
    "Plan",
    null,
    h("pre", null, plan),
    restored_from && h("p", null, "Restored from ", h("code", null, restored_from)),
    checkpoints && h("p", null, `Checkpoints: every ${duration(checkpoints.interval_ms)}, ${checkpoints.keep} kept`),
  );
}

/** @param {PipelineReport} report */
function actions({ name, state }) {
  if (!may("admin", "pipeline", name)) return h("span.hint", null, "Controlling it needs the role admin.");
  /**
   * @param {string} doing
   * @param {() => Promise<string>} action
   */
  const run = async (doing, action) => {
    busy.set(name, doing);
    await perform(() => action().finally(() => busy.delete(name)));
  };
  const leave = () => {
    saved.delete(name);
    forgetTrend(name);
    if (location.hash.startsWith(route("pipelines", name))) location.hash = route("pipelines");
  };
  const verb = state === "running" || state === "finished" ? "pause" : "resume";
  const toggle = () => run(verb === "pause" ? "Pausing…" : "Resuming…", async () => {
    /** @type {Pipeline} */
    const after = await send("POST", `${pathOf(name)}/${verb}`);
    return `the pipeline ${name} is ${after.state}`;
  });
  const save = async () => {
    const fields = await ask(`Take a savepoint of ${name}`, savepointFields(), "Take savepoint", "primary");
    if (!fields) return;
    const body = { directory: fields.get("directory") || undefined, stop: fields.has("stop") };
    await run("Saving…", async () => {
      /** @type {Savepoint} */
      const savepoint = await send("POST", `${pathOf(name)}/savepoints`, body);
      saved.set(name, savepoint);
      if (body.stop) leave();
      return body.stop ? `the pipeline ${name} was saved to ${savepoint.url} and stopped` : "the savepoint is complete";
    });
  };
  const cancel = async () => {
    const warning = h("p", null, "This deletes the pipeline and its state. What it wrote to maps and files stays.");
    if (!(await ask(`Cancel ${name}?`, warning, "Cancel pipeline", "danger"))) return;
    await run("Cancelling…", async () => {
      await send("DELETE", pathOf(name));
      leave();
      return `the pipeline ${name} was cancelled`;
    });
  };
  const isFree = !busy.has(name);
  return [
    h("span.hint", { role: "status" }, busy.get(name)),
    button("button", verb === "pause" ? "Pause" : "Resume", isFree && state !== "finished" && toggle),
    button("button", "Savepoint…", isFree && save),
    button("button.danger", "Cancel…", isFree && cancel),
  ];
}

function savepointFields() {
  const hasDefault = session.value?.savepoint_dir;
  const placeholder = hasDefault ? "The peers' default directory" : "s3://bucket/savepoints, or a shared path";
  // Only an admin of the whole grid may choose where the peers write.
  const directory = h("input", { name: "directory", placeholder, required: !hasDefault, readonly: !may("admin") });
  return [
    h("p", null, "A savepoint is a consistent copy of the pipeline's state, from which it can be launched again."),
    h("label", null, "Directory", directory),
    h("label.check", null, h("input", { name: "stop", type: "checkbox" }), "Then stop and remove the pipeline"),
  ];
}
