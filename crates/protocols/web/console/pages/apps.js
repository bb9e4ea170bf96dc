// The list of apps, and one app's functions, versions, workers and logs.

import { segment } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count, counted, fineDuration, timestamp } from "../lib/format.js";
import { Poll } from "../lib/poll.js";
import { may } from "../lib/session.js";
import { badge, card, empty, heading, loaded, notice, route, stored, table } from "../views/parts.js";

/** @param {AppList} list */
function silence({ silent_peers }) {
  return silent_peers.length > 0 && notice("warn", `No answer from ${silent_peers.join(", ")}.`);
}

/**
 * @param {AppList} list
 * @param {string} name
 */
function readiness({ workers, silent_peers }, name) {
  const own = workers.filter(({ app }) => app === name);
  const ready = own.filter(({ version, problem }) => version !== null && !problem).length;
  const peers = own.length + silent_peers.length;
  return badge(ready === peers ? "good" : ready ? "warn" : "bad", `${ready} of ${counted(peers, "peer")}`);
}

/**
 * @param {AbortSignal} signal
 * @returns {Page}
 */
export function apps(signal) {
  /** @type {Poll<AppList>} */
  const poll = new Poll(signal, "/apps");
  const all = (/** @type {AppList} */ list) => table("Apps", list.apps, ({ name }) => name, [
    { title: "Name", cell: ({ name }) => h("a.name", { href: route("apps", name) }, name) },
    { title: "Version", cell: ({ active_version }) => active_version || "run by users" },
    { title: "Ready on", cell: ({ name }) => readiness(list, name) },
    { title: "Tasks", class: "number", cell: ({ tasks }) => tasks.length },
    { title: "SQL functions", class: "number", cell: ({ functions }) => functions.length },
  ]);
  const none = empty("There are no apps. Add one with ", h("code", null, "keystead deploy app.py"), ".");
  const view = () => [
    heading("Apps", "Your code in Python and Java. Open an app to see its functions and workers."),
    h("section.card", null, loaded(poll, (list) => (list.apps.length ? [silence(list), all(list)] : none))),
  ];
  return { title: "Apps", view };
}

/** @param {AppWorker[]} all */
function workers(all) {
  const mean = (/** @type {AppWorker} */ it) => (it.calls ? fineDuration(it.call_micros / it.calls / 1000) : "–");
  return table("Workers", all, ({ peer }) => peer, [
    { title: "Peer", cell: ({ peer }) => peer },
    { title: "Version", class: "number", cell: ({ version }) => version ?? "–" },
    { title: "Calls", class: "number", cell: ({ calls }) => count(calls) },
    { title: "Failures", class: "number", cell: ({ failures }) => count(failures) },
    { title: "Mean latency", class: "number", cell: mean },
    { title: "Restarts", class: "number", cell: ({ restarts }) => count(restarts) },
    { title: "Problem", cell: ({ problem }) => (problem ? stored(problem, true) : "–") },
  ]);
}

/** @param {App} app */
function functions({ tasks, functions }) {
  const all = [...tasks.map((name) => ({ name, kind: "task", parameters: [], results: [] })), ...functions];
  const fields = (/** @type {AppField[]} */ list) => {
    return list.length ? list.map(({ name, sql_type }) => h("div", null, stored(`${name} ${sql_type}`.trim()))) : "–";
  };
  return table("Functions", all, ({ kind, name }) => `${kind} ${name}`, [
    { title: "Name", cell: ({ name }) => stored(name) },
    { title: "Kind", cell: ({ kind }) => kind },
    { title: "Parameters", cell: ({ parameters }) => fields(parameters) },
    { title: "Results", cell: ({ results }) => fields(results) },
  ]);
}

/** @param {App} app */
function versions({ versions, active_version }) {
  return table("Versions", [...versions].reverse(), ({ number }) => number, [
    { title: "Version", cell: ({ number }) => [number, " ", number === active_version && badge("good", "active")] },
    { title: "File", cell: ({ file_name }) => stored(file_name) },
    { title: "Size", class: "number", cell: (version) => bytes(version.bytes) },
    { title: "SHA-256", cell: ({ sha256 }) => h("code", { title: sha256 }, sha256.slice(0, 12)) },
    { title: "Deployed", cell: ({ deployed_ms }) => timestamp(deployed_ms) },
  ]);
}

/** @param {{workers: AppWorker[]}} answer */
function logs({ workers }) {
  const shown = workers.filter(({ log }) => log.length).map(({ peer, log }) => {
    const props = { tabindex: 0, role: "group", "aria-label": `Output on ${peer}` };
    return h("div", { key: peer }, h("p.hint", null, peer), h("pre.log", props, stored(log.join("\n"), true)));
  });
  return shown.length ? shown : empty("The workers have printed nothing.");
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 * @returns {Page}
 */
export function app(signal, name) {
  /** @type {Poll<AppList>} */
  const poll = new Poll(signal, "/apps");
  /** @type {Poll<{workers: AppWorker[]}> | false} */
  const output = may("admin") && new Poll(signal, `/apps/${segment(name)}/logs`);
  const cards = (/** @type {AppList} */ list) => {
    const found = list.apps.find((app) => app.name === name);
    if (!found) return h("section.card", null, empty("There is no such app."));
    return [
      silence(list),
      card("Workers", readiness(list, name), workers(list.workers.filter(({ app }) => app === name))),
      card("Functions", null, functions(found)),
      found.active_version === 0 ? notice("info", "Users run these workers, so the grid has no files or logs.") : [
        card("Versions", null, versions(found)),
        card("Logs", "The last lines on each peer", output ? loaded(output, logs) : empty("Logs need the role admin.")),
      ],
    ];
  };
  const view = () => [
    heading([h("a", { href: route("apps") }, "Apps"), h("span.slash", null, "/"), name], null),
    loaded(poll, cards),
  ];
  return { title: name, view };
}
