// The SQL editor with its results. The script, the session and the last run stay when the page is left.

import { ApiError, lines } from "../lib/api.js";
import { h, redraw } from "../lib/dom.js";
import { count, counted, duration } from "../lib/format.js";
import { MAX_ROWS, Result } from "../lib/result.js";
import { session } from "../lib/session.js";
import { editor, goTo } from "../views/editor.js";
import { badge, button, card, empty, heading, notice, problem, route } from "../views/parts.js";
import { rowTable } from "../views/rows.js";
import { Schema } from "../views/schema.js";
import { EXAMPLES } from "./examples.js";

/** The most results with rows that are kept of one script. */
const MAX_RESULTS = 8;
const REDRAW_MS = 200;
/** An idle stream has a heartbeat every two seconds. */
const SILENCE_MS = 6000;

/** @type {Failure} */
const CUT = {
  code: "",
  what: "the connection to the peer was lost, so the result is incomplete",
  place: null,
  remedy: "run the query again; pipelines that the script has launched keep running",
};

let script = EXAMPLES[0].script;
/** @type {string | undefined} Holds the temporary tables and the settings. */
let sqlSession;
/** @type {Run | undefined} */
let run;
let isShown = false;
/** @type {Schema | undefined} */
let schema;

/** One execution of a script. */
class Run {
  /** @type {Result[]} The statements that returned rows. */
  results = [];
  /** @type {Set<string>} The pipelines that were left running. */
  jobs = new Set();
  /** @type {Set<string>} */
  warnings = new Set();
  statements = 0;
  /** @type {Failure | undefined} */
  error;
  /** @type {"running" | "done" | "stopped" | "failed"} */
  state = "running";
  began = Date.now();
  /** When the last line arrived. */
  heard = this.began;
  script = script;
  /** @type {Result | undefined} */
  #current;
  #stop = new AbortController();

  async execute() {
    const timer = setInterval(redraw, REDRAW_MS);
    try {
      const body = { script: this.script, session: sqlSession, as_text: true };
      for await (const line of lines("/sql", body, this.#stop.signal)) if (this.state === "running") this.#take(line);
      this.#fail(CUT);
    } catch (error) {
      this.#fail(error instanceof ApiError ? error.failure : CUT);
    }
    clearInterval(timer);
    schema?.refresh();
    redraw();
  }

  /** @param {SqlLine} line */
  #take(line) {
    this.heard = Date.now();
    if (line.type === "start") {
      sqlSession = line.session ?? sqlSession;
      if (line.job) this.jobs.add(line.job);
      for (const warning of line.warnings ?? []) this.warnings.add(warning);
      this.#current = new Result(line);
      if (line.columns.length > 0 && !line.job) this.results = [...this.results, this.#current].slice(-MAX_RESULTS);
      if (!isShown) this.stopIfEndless();
      // The script may not end, but what it has defined is there.
      if (!line.bounded) schema?.refresh();
    } else if (line.type === "rows" && this.#current) {
      for (const change of line.rows) this.#current.apply(change);
      const { start, omitted } = this.#current;
      // Nothing that follows could be shown.
      if (omitted > 0 && start.last && start.bounded && !start.updating) this.stop();
    } else if (line.type === "end") {
      this.#current?.end();
      this.statements += 1;
    } else if (line.type === "done") {
      this.state = "done";
    } else if (line.type === "error") {
      this.#fail(line.error);
    }
  }

  /** @param {Failure} error */
  #fail(error) {
    if (this.state === "running") [this.state, this.error] = ["failed", error];
  }

  stop() {
    if (this.state !== "running") return;
    this.state = "stopped";
    this.#stop.abort();
  }

  stopIfEndless() {
    if (this.#current && !this.#current.start.bounded && !this.#current.isComplete) this.stop();
  }

  /** The line and column of the error, unless the script has been edited since. */
  position() {
    const found = this.script === script ? /line (\d+), column (\d+)/.exec(this.error?.place ?? "") : null;
    return found && { line: Number(found[1]), column: Number(found[2]) };
  }
}

function forgetSession() {
  sqlSession = undefined;
  schema?.refresh();
}

function start() {
  if (!script.trim()) return;
  run?.stop();
  run = new Run();
  void run.execute();
  requestAnimationFrame(() => document.getElementById("output")?.scrollIntoView({ block: "nearest" }));
}

/**
 * @param {AbortSignal} signal
 * @returns {Page}
 */
export function sql(signal) {
  isShown = true;
  schema = session.value?.sql ? new Schema(signal, () => sqlSession) : undefined;
  signal.addEventListener("abort", () => {
    isShown = false;
    run?.stopIfEndless();
  });
  return { title: "SQL", view };
}

function view() {
  const title = heading("SQL", "Flink's dialect, over streams, maps and pipeline state.");
  if (!session.value?.sql) return [title, notice("info", "This peer was built without the feature sql.")];
  const examples = EXAMPLES.map((example) => {
    const label = [h("strong", null, example.title), h("span.hint", null, example.about)];
    const props = { "aria-pressed": String(script === example.script) };
    return button("button.example", label, () => (script = example.script), props);
  });
  const toolbar = h(
    "div.toolbar",
    null,
    button("button.primary", "Run", script.trim() !== "" && start, { "aria-keyshortcuts": "Control+Enter" }),
    button("button", "Stop", run?.state === "running" && (() => run?.stop())),
    h("span.hint", null, h("kbd", null, "Ctrl"), " + ", h("kbd", null, "Enter"), " runs the script"),
    h("span.spacer"),
    button("button.quiet", "New session", sqlSession !== undefined && forgetSession, {
      title: "Forgets temporary tables and settings",
    }),
  );
  return [
    title,
    h("div.examples", { role: "group", "aria-label": "Examples" }, examples),
    h("div.workbench", null, [
      h("section.card", null, editor(script, run?.position()?.line, (text) => (script = text), start), toolbar),
      h("div.schema", null, schema?.view()),
    ]),
    h("div.stack", { id: "output" }, run && output(run)),
  ];
}

/** @param {Run} run */
function output(run) {
  const position = run.position();
  const jump = position && button("button.small", "Go to the error", () => goTo(position.line, position.column));
  const isSilent = run.state === "running" && Date.now() - run.heard > SILENCE_MS;
  const jobs = [...run.jobs].map((name) => notice(
    "good",
    h("div.toolbar", null, [
      h("span.spacer", null, "The pipeline ", h("strong", null, name), " was launched, and runs without this page."),
      h("a.button.primary", { href: route("pipelines", name) }, "Open pipeline"),
      h("a.button", { href: route("pipelines", name, "state") }, "Look up its state"),
    ]),
  ));
  const status = {
    running: "Running…",
    done: `${counted(run.statements, "statement")} completed in ${duration(run.heard - run.began)}.`,
    stopped: "Stopped.",
    failed: run.statements > 0 ? `${counted(run.statements, "statement")} completed before the error.` : "",
  };
  return [
    run.error && problem(run.error, jump && h("p", null, jump)),
    isSilent && notice("warn", "The peer has sent nothing for several seconds, so the result may be out of date."),
    [...run.warnings].map((warning) => notice("warn", `Warning: ${warning}.`)),
    jobs,
    run.results.map((result, at) => resultCard(result, run.results.length > 1 ? `Result ${at + 1}` : "Result", run)),
    h("p.hint", { role: "status", key: "status" }, status[run.state]),
  ];
}

/**
 * @param {Result} result
 * @param {string} title
 * @param {Run} run
 */
function resultCard({ start, rows, omitted, changes, isComplete, keepsNewest }, title, run) {
  const isLive = !isComplete && run.state === "running";
  const total = `${isComplete || !start.bounded ? "" : "at least "}${count(rows.length + omitted)}`;
  const summary = [
    omitted > 0 ? `${keepsNewest ? "Newest " : ""}${count(rows.length)} of ${total} rows` : counted(rows.length, "row"),
    start.updating && ` after ${counted(changes, "change")}`,
    isLive ? badge("good", "live") : !isComplete && badge("plain", "stopped"),
  ];
  return card(
    title,
    summary,
    rowTable(title, start, rows),
    rows.length === 0 && empty(isLive ? "Waiting for rows…" : "No rows."),
    omitted > 0 && h("p.hint", null, `The console keeps ${MAX_ROWS} rows. The command keystead sql prints all.`),
  );
}
