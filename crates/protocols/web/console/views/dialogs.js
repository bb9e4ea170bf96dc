// Confirmations, and messages about the outcome of an action.

import { ApiError } from "../lib/api.js";
import { h, render } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { refreshAll } from "../lib/poll.js";
import { button, notice, problem } from "./parts.js";

const TOAST_MS = 6000;
const MAX_TOASTS = 3;

/**
 * Asks in a modal dialog. Returns its fields, or nothing if it was dismissed.
 * @param {string} title
 * @param {Child} content
 * @param {string} verb The label of the confirming button.
 * @param {"primary" | "danger"} style
 * @returns {Promise<FormData | undefined>}
 */
export function ask(title, content, verb, style) {
  const dialog = document.body.appendChild(document.createElement("dialog"));
  dialog.setAttribute("aria-labelledby", "dialog-title");
  // The first control gets the focus, so Enter alone never confirms a dangerous action.
  const actions = [button("button", "Back", () => dialog.close()), h("button", { class: style, value: "yes" }, verb)];
  const body = [h("h2", { id: "dialog-title" }, title), content, h("div.actions", null, actions)];
  render(dialog, h("form.stack", { method: "dialog" }, body));
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      resolve(dialog.returnValue === "yes" ? new FormData(dialog.querySelector("form") ?? undefined) : undefined);
      dialog.remove();
    });
  });
}

/** @param {Child} content */
function toast(content) {
  const all = /** @type {HTMLElement} */ (document.getElementById("toasts"));
  const element = all.appendChild(document.createElement("div"));
  render(element, [content, button("button.quiet", "×", () => element.remove(), { "aria-label": "Dismiss" })]);
  if (all.children.length > MAX_TOASTS) all.firstElementChild?.remove();
  return element;
}

/**
 * Runs an action and reports its outcome. An error stays until it is dismissed.
 * @param {() => Promise<string>} action Returns what has happened.
 */
export async function perform(action) {
  try {
    const element = toast(notice("good", sentence(await action())));
    setTimeout(() => element.remove(), TOAST_MS);
  } catch (error) {
    toast(problem(ApiError.from(error).failure));
  }
  refreshAll();
}
