// The frame of the console: navigation, routing, the theme, and the warning about stale data.

import { send, server } from "./lib/api.js";
import { h, mount, redraw } from "./lib/dom.js";
import { clock, printable, sentence } from "./lib/format.js";
import { sampleInBackground } from "./lib/history.js";
import { stalest } from "./lib/poll.js";
import { otherConsoles, record } from "./lib/rates.js";
import { may, session } from "./lib/session.js";
import { app, apps } from "./pages/apps.js";
import { map, maps } from "./pages/maps.js";
import { overview } from "./pages/overview.js";
import { pipeline } from "./pages/pipeline.js";
import { pipelines } from "./pages/pipelines.js";
import { sql } from "./pages/sql.js";
import { tablePage } from "./pages/table.js";
import { tables, withoutSql } from "./pages/tables.js";
import { devPanel } from "./views/dev.js";
import { perform } from "./views/dialogs.js";
import { button, empty, heading, loaded, notice, route } from "./views/parts.js";

/** Each section with its label and the path of its icon. */
const SECTIONS = [
  ["", "Overview", "M8 2a6 6 0 1 0 6 6H8zM10.5 1.5v4h4a5 5 0 0 0-4-4"],
  ["pipelines", "Pipelines", "M1.5 6h4v4h-4zM10.5 2h4v4h-4zM10.5 10h4v4h-4zM5.5 8H8M10.5 4H8v8h2.5"],
  ["tables", "Tables", "M2 3h12v10H2zM2 6.5h12M2 9.8h12M6 3v10"],
  ["maps", "Maps", "M2 2.5h3.5V6H2zM2 10h3.5v3.5H2zM8 4.2h6M8 11.8h6"],
  ["apps", "Apps", "M8 1.5l6 3v7l-6 3-6-3v-7zM2 4.5l6 3 6-3M8 7.5v7"],
  ["sql", "SQL", "M2.5 4l4 4-4 4M8.5 12.5h5"],
];

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
/** @type {{id: string, page: Page, stop: AbortController} | undefined} */
let current;

/** The parts of the address after `#/`. */
function address() {
  try {
    return location.hash.slice(2).split("/").map(decodeURIComponent);
  } catch {
    return [location.hash];
  }
}

/**
 * @param {AbortSignal} signal
 * @returns {Page}
 */
function open(signal) {
  const [section, name, tab, state] = address();
  if (session.value?.grants.length === 0) {
    const command = h("code", null, "keystead user grant");
    return message("No access", ["Your account has no grants. An admin can add some with ", command, "."]);
  }
  if (section === "") return overview(signal);
  if (section === "pipelines") return name ? pipeline(signal, name, tab, state) : pipelines(signal);
  if (section === "tables" && !session.value?.sql) return withoutSql();
  if (section === "tables") return name ? tablePage(signal, name) : tables(signal);
  if (section === "maps") return name ? map(signal, name) : maps(signal);
  if (section === "apps") return name ? app(signal, name) : apps(signal);
  return section === "sql" ? sql(signal) : message("Not found", "The console has no such page.");
}

/**
 * @param {string} title
 * @param {Child} text
 * @returns {Page}
 */
function message(title, text) {
  return { title, view: () => [heading(title, null), h("section.card", null, empty(text))] };
}

/** Draws the page of the address. A page is opened again when the grants change, as they decide what it asks for. */
function page() {
  const id = `${location.hash} ${session.value?.grants}`;
  if (current?.id !== id) {
    current?.stop.abort();
    const stop = new AbortController();
    current = { id, stop, page: open(stop.signal) };
    document.title = `${printable(current.page.title)} · Keystead`;
  }
  return h("div.stack", { key: id }, current.page.view());
}

function staleness() {
  const poll = stalest();
  if (!poll) return null;
  const why = poll.error ? sentence(poll.error.failure.what) : "The peer is slow to answer.";
  const others = server.isDev || poll.error?.status ? [] : otherConsoles(session.value?.peer);
  return notice(
    "warn",
    h("strong", null, `Showing data from ${clock(poll.updated)}. `),
    `${why} The console keeps trying.`,
    others.length > 0 && [" Other peers:", others.map(({ name, url }) => [" ", h("a", { href: url }, name)])],
  );
}

function themeButton() {
  const root = document.documentElement;
  const theme = root.dataset.theme;
  const isDark = theme ? theme === "dark" : prefersDark.matches;
  return button("button.small", isDark ? "Light theme" : "Dark theme", () => {
    root.dataset.theme = isDark ? "light" : "dark";
    try {
      localStorage.setItem("keystead-theme", root.dataset.theme);
    } catch {
      // The browser blocks storage, so the choice lasts until the next load.
    }
  });
}

function logOut() {
  return perform(async () => {
    await send("DELETE", "/session");
    location.replace("/login");
    return "logged out";
  });
}

function sidebar() {
  const links = SECTIONS.map(([id, label, icon]) => h(
    "a",
    { href: route(id), "aria-current": id === address()[0] && "page" },
    h("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: icon })),
    label,
  ));
  const { user, grants, peer, version } = session.value ?? {};
  const isConnected = session.value && !session.isStale;
  return h(
    "aside.sidebar",
    null,
    h("p.brand", null, h("img", { src: "/console/icon.svg", alt: "", width: 24, height: 24 }), "Keystead"),
    h("nav", { "aria-label": "Main" }, links),
    server.isDev && (!session.value || may("admin")) && devPanel(),
    h(
      "footer",
      null,
      user && h("p", { title: `Grants: ${grants?.join(", ") || "none"}` }, "Logged in as ", h("strong", null, user)),
      h(
        "p.hint",
        null,
        h("span.dot", { class: isConnected ? "good" : "bad" }),
        isConnected ? `Peer ${peer} · ${version}` : "Not connected",
      ),
      h("div.toolbar", null, themeButton(), user && button("button.small", "Log out", logOut)),
    ),
  );
}

const main = () => /** @type {HTMLElement} */ (document.querySelector("main"));
const draw = mount(/** @type {HTMLElement} */ (document.getElementById("app")), () => [
  button("button.skip", "Skip to the content", () => main().focus()),
  sidebar(),
  h(
    "main",
    { tabindex: -1 },
    h("div.banner", { role: "status" }, staleness()),
    session.value ? page() : loaded(session, () => null),
  ),
]);

addEventListener("hashchange", () => {
  document.querySelector("dialog")?.close();
  draw();
  main().focus({ preventScroll: true });
  scrollTo(0, 0);
});
document.addEventListener("selectionchange", redraw);
prefersDark.addEventListener("change", redraw);
// The overview asks for these figures itself.
const needsStats = () => address()[0] !== "" && Boolean(session.value?.grants.length);
void sampleInBackground(new AbortController().signal, "/stats", record, needsStats);
