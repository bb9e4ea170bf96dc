// The controls of `keystead dev`, which kill, restart and add peers, and switch its load on and off.

import { send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { Poll } from "../lib/poll.js";
import { perform } from "./dialogs.js";
import { button } from "./parts.js";

/** @type {Poll<Dev> | undefined} */
let poll;
let isBusy = false;

/** @param {string} path Below /dev. */
function action(path) {
  return !isBusy && (async () => {
    isBusy = true;
    await perform(async () => /** @type {{message: string}} */ (await send("POST", `/dev${path}`)).message);
    isBusy = false;
  });
}

export function devPanel() {
  poll ??= new Poll(new AbortController().signal, "/dev");
  if (!poll.value) return null;
  const { peers, max_peers, load } = poll.value;
  const rows = peers.map(({ name, running }) => {
    const [verb, path] = running ? ["Kill", "kill"] : ["Restart", "start"];
    return h(
      "li",
      { key: name },
      h("span.dot", { class: poll?.isStale ? "plain" : running ? "good" : "bad" }),
      h("span.spacer", null, name, !running && h("span.hint", null, " killed")),
      button("button.small", verb, action(`/peers/${name}/${path}`), { "aria-label": `${verb} ${name}` }),
    );
  });
  return h(
    "section.dev",
    { "aria-label": "Local peers" },
    h("h2", null, "Local peers"),
    h("p.hint", null, "Kill one to see the grid recover."),
    h("ul", null, rows),
    button("button.small", "Add a peer", peers.length < max_peers && action("/peers")),
    button("button.small", load ? "Stop load" : "Start load", action(load ? "/load/stop" : "/load/start"), {
      title: "Generated writes and reads of the map dev",
    }),
  );
}
