// The list of pipelines.

import { h } from "../lib/dom.js";
import { timestamp } from "../lib/format.js";
import { Poll } from "../lib/poll.js";
import { may, session } from "../lib/session.js";
import { badge, empty, heading, loaded, route, shortened, table, toneOf } from "../views/parts.js";

/** @param {{state: string}} pipeline */
export function stateBadge(pipeline) {
  return badge(toneOf(pipeline), pipeline.state);
}

/**
 * @param {AbortSignal} signal
 * @returns {Page}
 */
export function pipelines(signal) {
  /** @type {Poll<{pipelines: Pipeline[]}>} */
  const poll = new Poll(signal, "/pipelines");
  const list = (/** @type {Pipeline[]} */ all) => table("Pipelines", all, ({ name }) => name, [
    { title: "Name", cell: ({ name }) => h("a.name", { href: route("pipelines", name) }, name) },
    { title: "State", cell: (one) => [stateBadge(one), one.error && ` ${shortened(one.error.what, 100)}`] },
    { title: "Kind", cell: ({ kind }) => h("code", null, kind) },
    { title: "Launched", cell: ({ launched_ms }) => timestamp(launched_ms) },
  ]);
  const none = () => may("read")
    ? empty("There are no pipelines. Launch one in SQL, or with ", h("code", null, "keystead pipeline run"), ".")
    : empty("There are no pipelines that you may read.");
  const view = () => [
    heading(
      "Pipelines",
      "Open a pipeline to see its graph and its state.",
      session.value?.sql && h("a.button.primary", { href: route("sql") }, "Create a pipeline in SQL"),
    ),
    h("section.card", null, loaded(poll, ({ pipelines }) => (pipelines.length ? list(pipelines) : none()))),
  ];
  return { title: "Pipelines", view };
}
