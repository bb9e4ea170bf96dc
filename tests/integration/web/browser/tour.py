"""Uses the console of `keystead dev` in headless Chromium, finding everything by its visible label.

Usage: tour.py CHROMIUM KEYSTEAD CONSOLE_URL ENDPOINTS
"""

import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from playwright.sync_api import ConsoleMessage, Locator, Page, Request, Route, expect, sync_playwright

TIMEOUT_S = 90
FLAGS = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
]
MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"
PASSWORD = "correct horse battery"
# A headless tab is never hidden, so the test says that it is.
HIDE = """hidden => {
    Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
}"""
PASS_TIME = "ms => { const before = Date.now; Date.now = () => before() + ms; }"
SHOP = """
    CREATE TABLE cards (card TEXT PRIMARY KEY, `order` INT);
    CREATE TABLE payments (card TEXT NOT NULL, cents INT);
    INSERT INTO cards VALUES ('c1', 1), ('c2', 2);
    INSERT INTO payments VALUES ('c1', 5), ('c1', 7), ('c2', 1);
    CREATE MATERIALIZED VIEW spent AS SELECT card, SUM(100 / cents) AS score
FROM payments GROUP BY card;
    CREATE VIEW risky AS SELECT cards.card FROM spent JOIN cards ON spent.card = cards.card WHERE score < 50;
    CREATE TABLE ticks (n INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '1' SECOND)
      WITH ('connector' = 'datagen', 'rows-per-second' = '20', 'fields.n.min' = '0', 'fields.n.max' = '1');
    CREATE VIEW tocks AS SELECT n FROM ticks;
    CREATE TABLE shares (n INT PRIMARY KEY NOT ENFORCED, c BIGINT) WITH ('connector' = 'keystead', 'map' = 'parts');
    SET 'pipeline.name' = 'divide';
    SET 'pipeline.on-error' = 'dead-letter';
    INSERT INTO shares SELECT 1, SUM(CAST(10 / n AS BIGINT))
      FROM TABLE(TUMBLE(TABLE ticks, DESCRIPTOR(ts), INTERVAL '1' SECOND)) GROUP BY window_start, window_end"""


def script_of(request: Request) -> str:
    return str(json.loads(request.post_data or "")["script"])


def quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


class Tour:
    """One tab, and everything unwanted that has happened in it."""

    def __init__(self, page: Page, keystead: str, url: str, endpoints: str) -> None:
        self.page, self.program, self.url, self.endpoints = page, keystead, url, endpoints
        self.faults: list[str] = []
        self.requests: list[str] = []
        self.scripts: list[str] = []
        self.statuses: tuple[int, ...] = ()
        page.set_default_timeout(TIMEOUT_S * 1000)
        page.on("console", self.on_console)
        page.on("request", self.on_request)
        page.on("pageerror", lambda error: self.faults.append(f"uncaught: {error}"))
        page.on("dialog", lambda dialog: self.faults.append(f"stored text ran: {dialog.message}"))

    def on_console(self, message: ConsoleMessage) -> None:
        # Chromium logs each failed request as an error. On a busy machine any request may meet an election.
        is_expected = any(f"status of {status}" in message.text for status in (503, 504, *self.statuses))
        if message.type in ("error", "warning") and not is_expected:
            self.faults.append(f"console: {message.text} at {message.location['url']}")

    def on_request(self, request: Request) -> None:
        self.requests.append(request.url)
        if request.url.endswith("/api/v1/sql"):
            self.scripts.append(script_of(request))
        if not request.url.startswith(self.url + "/"):
            self.faults.append(f"a request to another origin: {request.url}")

    @contextmanager
    def expecting(self, *statuses: int) -> Iterator[None]:
        self.statuses = statuses
        yield
        self.statuses = ()

    def until(self, what: str, holds: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while not holds():
            assert time.monotonic() < deadline, f"timed out waiting for {what}"
            self.page.wait_for_timeout(100)

    def button(self, name: str) -> Locator:
        return self.page.get_by_role("button", name=name, exact=True)

    def link(self, name: str) -> Locator:
        return self.page.get_by_role("link", name=name, exact=True).first

    def rows(self, table: str) -> Locator:
        return self.page.locator(f'table[aria-label="{table}"] tbody tr')

    def region(self, name: str) -> Locator:
        return self.page.get_by_role("region", name=name, exact=True)

    def cells(self, table: str, name: str) -> Locator:
        return self.rows(table).filter(has=self.page.get_by_role("link", name=name, exact=True)).locator("td")

    def fact(self, label: str) -> Locator:
        return self.page.get_by_label("Summary").locator(f'dt:text-is("{label}") + dd')

    def line(self, chart: str) -> list[int]:
        """The number of points in each unbroken part of a chart's first line."""
        path = self.region(chart).locator("path.line").first.get_attribute("d") or ""
        return [part.count("L") + 1 for part in path.split("M")[1:]]

    def open(self, section: str, name: str) -> None:
        self.link(section).click()
        self.page.locator(f'table[aria-label="{section}"]').get_by_role("link", name=name, exact=True).click()

    def sql(self, script: str) -> None:
        self.keystead("sql", "-e", script, login=False)

    def sees(self, text: str | re.Pattern[str]) -> None:
        expect(self.page.locator("body")).to_contain_text(text)

    def look_up(self, key: str) -> None:
        self.page.get_by_role("textbox", name="Key").fill(key)
        self.button("Look up").click()

    def run(self, script: str) -> None:
        self.page.get_by_label("SQL script").fill(script)
        self.page.keyboard.press("Control+Enter")

    def tab_to(self, target: Locator) -> None:
        expect(target).to_be_visible()
        for _ in range(60):
            self.page.keyboard.press("Tab")
            if target.evaluate("element => element === document.activeElement"):
                return
        raise AssertionError(f"Tab does not reach {target}")

    def api(self, method: str, path: str, body: object = None, **query: str) -> Any:
        response = self.page.request.fetch(f"{self.url}/api/v1{path}", method=method, data=body, params=dict(query))
        assert response.ok, response.text()
        return response.json()

    def keystead(self, *arguments: str, login: bool = True) -> str:
        environment = {**os.environ, "KEYSTEAD_ENDPOINT": self.endpoints, "KEYSTEAD_PASSWORD": PASSWORD}
        command = [self.program, *arguments, "--timeout", str(TIMEOUT_S), *(["--user", "root"] if login else [])]
        run = subprocess.run(command, env=environment, input=PASSWORD, capture_output=True, text=True, check=False)
        assert run.returncode == 0, run.stderr
        return run.stdout.strip()


def the_overview_shows_the_grid(t: Tour) -> None:
    t.page.goto(t.url)
    t.sees("3 of 3")
    expect(t.rows("Members")).to_have_count(3)
    expect(t.page.get_by_role("img", name="3 partitions, fully replicated")).to_be_visible()
    expect(t.page.get_by_role("region", name="Throughput")).to_contain_text(re.compile(r"Pipeline events[1-9]"))
    t.button("Start load").click()
    expect(t.page.get_by_role("region", name="Write latency")).to_contain_text(re.compile(r"Median[\d.]+ m?s"))
    t.button("Stop load").click()
    t.sees("Checked at")

    figures = t.api("GET", "/stats")["peers"][0]["figures"]
    assert figures["memory_resident"] > figures["memory_used"] + 2**23, figures
    column = t.page.locator('table[aria-label="Members"] th').all_inner_texts().index("Memory")
    shown = t.rows("Members").filter(has_text="n1").locator("td").nth(column).inner_text()
    assert 0.5 < float(shown.removesuffix(" MiB")) * 2**20 / figures["memory_resident"] < 2, (shown, figures)


def a_sql_pipeline_survives_a_kill_and_a_join(t: Tour) -> None:
    t.link("Create a pipeline in SQL").click()
    t.button("Run").click()
    t.link("Open pipeline").click()
    expect(t.page.get_by_role("img", name=re.compile("clicks to group-1"))).to_be_visible()
    t.link("State").click()
    expect(t.page.get_by_role("textbox", name="Key")).to_be_visible()
    t.page.get_by_label("Live").check()
    expect(t.rows("Entries")).to_have_count(10)
    t.look_up("7")
    expect(t.rows("Entries")).to_have_count(1)

    def clicks() -> int:
        return int(json.loads(t.rows("Entries").locator("td").nth(1).inner_text())["count"])

    # This is the peer that serves the page.
    t.sees("Peer n1")
    t.button("Kill n1").click()
    expect(t.button("Restart n1")).to_be_visible()
    t.sees("Peer n2")
    before = clicks()
    t.until("the count to rise without n1", lambda: clicks() > before)
    t.button("Add a peer").click()
    t.link("Overview").click()
    t.sees("3 of 4")
    expect(t.rows("Members").filter(has_text="n1").first).to_contain_text(re.compile("unreachable|not answering"))
    expect(t.page.get_by_role("region", name="Doctor")).to_contain_text("n1")
    t.button("Restart n1").click()
    t.sees("4 of 4")
    expect(t.page.get_by_role("img", name=re.compile("12 partitions"))).to_contain_text("Leader: n4")
    t.page.go_back()
    t.look_up("7")
    expect(t.rows("Entries")).to_have_count(1)
    assert clicks() > before
    with t.expecting(404):
        t.look_up("11")
        t.sees("Nothing is stored under the key 11")


def the_keyboard_controls_a_pipeline(t: Tour) -> None:
    def press(target: Locator) -> None:
        t.tab_to(target)
        t.page.keyboard.press("Enter")

    press(t.link("Pipelines"))
    press(t.link("count-visits"))
    t.tab_to(t.button("Pause"))
    figure = t.rows("Stages").first.locator("td").nth(2)
    figure.evaluate("element => getSelection().selectAllChildren(element)")
    selected, note = t.page.evaluate("String(getSelection())"), t.page.get_by_text("events read")
    expect(note).not_to_have_text(note.inner_text())
    assert selected and t.page.evaluate("String(getSelection())") == selected, "polling changed the selection"
    expect(t.button("Pause")).to_be_focused()
    t.page.keyboard.press("Enter")
    expect(t.button("Resume")).to_be_focused()

    press(t.button("Savepoint…"))
    t.page.keyboard.press("Enter")
    t.sees("The savepoint is at")
    press(t.link("Savepoints"))
    expect(t.rows("Savepoints")).to_have_count(1)

    press(t.button("Cancel…"))
    t.page.keyboard.press("Escape")
    expect(t.button("Cancel…")).to_be_focused()
    assert t.api("GET", "/pipelines/count-visits")["state"] == "paused"
    t.page.keyboard.press("Enter")
    with t.expecting(404):
        press(t.button("Cancel pipeline"))
        expect(t.rows("Pipelines")).to_have_count(1)

    press(t.button("Dark theme"))
    t.page.reload()
    expect(t.page.locator("html")).to_have_css("color-scheme", "dark")


def live_results_apply_retractions(t: Tour) -> None:
    t.link("SQL").click()
    t.page.get_by_role("button", name="Watch live totals").click()
    t.button("Run").click()
    t.sees(re.compile(r"10 rows after ([3-9]\d|\d{3}) changes"))
    assert sorted(int(row.split()[0]) for row in t.rows("Result").all_inner_texts()) == list(range(1, 11))
    t.button("Stop").click()
    t.sees("Stopped.")
    t.until("the query's pipeline to be cancelled", lambda: len(t.api("GET", "/pipelines")["pipelines"]) == 1)

    t.page.get_by_role("button", name="Query the grid").click()
    t.button("Run").click()
    expect(t.rows("Result 2")).to_have_count(4)
    t.run("CREATE TEMPORARY TABLE fast (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '1000'); TABLE fast")
    t.sees("Newest 500 of")
    t.button("Stop").click()
    expect(t.rows("Result")).to_have_count(500)

    with t.expecting(400):
        t.run("SELECT 1;\nSELECT * FORM clicks")
        t.button("Go to the error").click()
    selected = t.page.get_by_label("SQL script").evaluate("e => e.value.slice(e.selectionStart, e.selectionEnd)")
    assert selected == "FORM", selected


def stored_text_stays_text(t: Tour) -> None:
    t.run(f"SELECT '{MARKUP}' AS `<b>name</b>`, 9007199254740993 AS big")
    expect(t.rows("Result").locator("td")).to_have_text([MARKUP, "9007199254740993"])
    t.sees("<b>name</b>")

    t.api("PUT", "/maps/~..", {})
    entries = {MARKUP: {"html": MARKUP}, "gpj\u202e.exe\n\x1b": 1, "a+b&c=#d": 2**63 - 1}
    for key, value in entries.items():
        t.api("PUT", "/maps/~../entry", {"value": value}, key=key)
    table = "f (k STRING PRIMARY KEY NOT ENFORCED, v INT) WITH ('connector' = 'keystead', 'map' = '..')"
    filler = ", ".join(f"('k{number}', {number})" for number in range(57))
    t.run(f"CREATE TEMPORARY TABLE {table}; INSERT INTO f VALUES {filler}")
    t.sees("2 statements completed in")
    t.link("Maps").click()
    t.link("..").click()
    expect(t.rows("Entries")).to_have_count(50)
    keys = t.rows("Entries").locator("td:first-child").all_inner_texts()
    t.button("Next").click()
    expect(t.rows("Entries")).to_have_count(10)
    keys += t.rows("Entries").locator("td:first-child").all_inner_texts()
    assert len(set(keys)) == 60 and "gpjU+202E.exeU+000AU+001B" in keys, keys
    t.look_up(MARKUP)
    expect(t.rows("Entries").locator("td")).to_have_text([MARKUP, f'{{"html":"{MARKUP}"}}'])
    expect(t.page.locator("main img, main script, main b")).to_have_count(0)
    t.look_up("a+b&c=#d")
    expect(t.rows("Entries").locator("td")).to_have_text(["a+b&c=#d", "9223372036854775807"])


def stale_data_is_marked_and_a_hidden_tab_is_silent(t: Tour) -> None:
    t.link("Pipelines").click()
    expect(t.rows("Pipelines")).to_have_count(1)
    t.page.route("**/api/**", lambda route: route.fulfill(status=503, body="{}"))
    t.sees("Showing data from")
    expect(t.rows("Pipelines")).to_have_count(1)
    t.page.unroute("**/api/**")
    expect(t.page.locator("body")).not_to_contain_text("Showing data from")

    t.page.evaluate(HIDE, True)
    t.page.wait_for_timeout(300)
    t.requests.clear()
    t.page.wait_for_timeout(4500)
    assert not t.requests, t.requests
    t.page.evaluate(HIDE, False)
    t.until("polling to resume", lambda: t.requests)


def tables_show_their_rows_and_lineage(t: Tour) -> None:
    def edges() -> set[str]:
        return set(t.region("Lineage").get_by_role("img").evaluate_all("all => all.map(edge => edge.ariaLabel)"))

    t.sql(SHOP)
    t.link("Tables").click()
    expect(t.cells("Tables", "cards")).to_have_text(["cards", "table", "card, order", "card", "\N{EN DASH}"])
    expect(t.cells("Tables", "risky").nth(1)).to_have_text("view")
    expect(t.cells("Tables", "sales_by_product").nth(1)).to_have_text("map")
    expect(t.cells("Tables", "spent")).to_contain_text(["materialized view", "card, score", "view-spent running"])
    of_spent = {"payments to spent", "spent to risky"}
    assert edges() == of_spent | {"cards to risky", "ticks to tocks", "ticks to divide", "divide to shares"}, edges()

    t.region("Lineage").get_by_role("link", name="spent: materialized view, running").click()
    expect(t.fact("Rows")).to_have_text("2")
    expect(t.fact("Job")).to_have_text("view-spent running")
    expect(t.rows("Columns")).to_have_text([re.compile("^cardSTRING"), re.compile("^score(BIG)?INT")])
    expect(t.region("Definition")).to_contain_text("CREATE MATERIALIZED VIEW `spent`")
    expect(t.rows("Preview")).to_have_count(2)
    assert sorted(row.split() for row in t.rows("Preview").all_inner_texts()) == [["c1", "34"], ["c2", "100"]]
    assert edges() == of_spent, edges()

    t.open("Tables", "risky")
    t.button("Run its query").click()
    expect(t.rows("Preview")).to_have_text(["c1"])
    t.open("Tables", "shares")
    expect(t.fact("Key")).to_have_text("n")
    expect(t.fact("Map")).to_have_text("parts")

    # No preview may read a connector, which would launch a pipeline.
    t.scripts.clear()
    t.open("Tables", "ticks")
    expect(t.region("Preview")).to_contain_text("not stored in the grid")
    assert not any("SELECT" in script for script in t.scripts), t.scripts
    t.open("Tables", "tocks")
    t.button("Run its query").click()
    expect(t.region("Preview")).to_contain_text("not stored in the grid")
    t.sql("""
        CREATE TABLE few (n INT) WITH ('connector' = 'datagen', 'number-of-rows' = '3');
        CREATE VIEW reached AS WITH RECURSIVE r AS (SELECT n FROM few UNION SELECT n FROM r) SELECT * FROM r
    """)
    t.open("Tables", "reached")
    t.button("Run its query").click()
    expect(t.region("Preview")).to_contain_text("not stored in the grid")
    t.sql("DROP VIEW reached; DROP TABLE few")


def indexes_are_shown_if_the_peer_lists_them(t: Tour) -> None:
    rows = [[MARKUP, "cards", "order", "building"], ["other", "payments", "card", "ready"]]
    lines: list[dict[str, object]] = [
        {"type": "start", "columns": [{"name": name} for name in ("name", "table", "columns", "state")]},
        {"type": "rows", "rows": [{"change": "insert", "values": values} for values in rows]},
        {"type": "end"},
        {"type": "done"},
    ]

    def answer(route: Route) -> None:
        if script_of(route.request) == "SHOW INDEXES":
            route.fulfill(body="".join(json.dumps(line) + "\n" for line in lines))
        else:
            route.fallback()

    t.page.route("**/api/v1/sql", answer)
    t.open("Tables", "cards")
    expect(t.rows("Indexes").locator("td")).to_have_text([MARKUP, "order", "building"])
    lines[:] = [{"type": "error", "error": {"what": "SHOW INDEXES is not supported"}}]
    t.button("Refresh").click()
    expect(t.region("Indexes")).to_have_count(0)
    expect(t.rows("Preview")).to_have_count(2)
    expect(t.page.get_by_role("alert")).to_have_count(0)
    t.page.unroute("**/api/v1/sql")


def a_pipeline_shows_its_sql_and_its_charts(t: Tour) -> None:
    t.open("Pipelines", "divide")
    expect(t.region("Rate")).to_contain_text(re.compile(r"In[1-9]"))
    expect(t.region("Watermark lag")).to_contain_text(re.compile(r"Largest[\d.]+ m?s"))
    expect(t.region("Dead letters")).to_contain_text(re.compile(r"New[1-9]"))
    expect(t.region("Errors")).to_contain_text("Unresolved0")
    expect(t.region("Backlog")).to_have_count(0)

    t.open("Pipelines", "view-spent")
    lines = [
        "CREATE MATERIALIZED VIEW `spent` AS SELECT card, SUM(100 / cents) AS score",
        "FROM payments GROUP BY card",
    ]
    assert t.region("SQL").locator("pre").inner_text().splitlines() == lines
    assert t.api("GET", "/pipelines/view-spent")["arguments"]["statement"].splitlines() == lines
    assert "\n  ".join(["SQL:", *lines]) in t.keystead("pipeline", "show", "view-spent", login=False)

    expect(t.region("Backlog")).to_contain_text("Unread changes0 B")
    t.sql("INSERT INTO payments VALUES ('c3', 0)")
    expect(t.region("Errors")).to_contain_text("Unresolved1")
    t.sql("INSERT INTO payments VALUES ('c3', 1)")
    expect(t.region("Backlog")).to_contain_text(re.compile(r"Unread changes[1-9]"))
    t.region("SQL").get_by_role("link", name="spent").click()
    expect(t.fact("Job")).to_have_text("view-spent failed")


def charts_keep_their_history_and_invent_none(t: Tour) -> None:
    def requests(path: str) -> int:
        return sum(url.endswith(path) for url in t.requests)

    def hide_for(ms: int) -> None:
        t.page.evaluate(HIDE, True)
        t.page.wait_for_timeout(500)
        t.page.evaluate(PASS_TIME, ms)
        t.page.evaluate(HIDE, False)

    t.page.reload()
    t.link("Overview").click()
    t.until("a line of the grid", lambda: t.line("Throughput"))
    of_grid = sum(t.line("Throughput"))
    t.open("Pipelines", "divide")
    t.until("a line of the pipeline", lambda: sum(t.line("Rate")) > 1)
    of_pipeline = sum(t.line("Rate"))
    t.link("Maps").click()
    t.requests.clear()
    t.until("samples on another page", lambda: min(requests("/stats"), requests("~divide")) >= 3)
    t.link("Overview").click()
    assert sum(t.line("Throughput")) >= of_grid + 2
    t.open("Pipelines", "divide")
    assert sum(t.line("Rate")) >= of_pipeline + 2

    parts = len(t.line("Rate"))
    hide_for(60_000)
    t.until("a gap in the line", lambda: len(t.line("Rate")) > parts)
    hide_for(600_000)
    t.until("the old samples to be dropped", lambda: 0 < sum(t.line("Rate")) < 5)
    t.page.reload()


def the_schema_types_quoted_names(t: Tour) -> None:
    t.link("SQL").click()
    script = t.page.get_by_label("SQL script")
    t.run("CREATE TEMPORARY VIEW mine AS SELECT 1 AS one")
    expect(t.button("Insert mine")).to_be_visible()
    t.button("Columns of cards").click()
    expect(t.region("Schema").locator("li li")).to_have_text(["cardSTRING", "orderINT"])
    script.fill("SELECT FROM")
    t.button("Insert cards").click()
    script.evaluate("input => input.setSelectionRange(7, 7)")
    t.button("Insert order").click()
    expect(script).to_have_value("SELECT `order` FROM `cards`")
    t.page.keyboard.press("Control+Enter")
    expect(t.rows("Result")).to_have_count(2)
    t.button("Columns of cards").click()


def names_and_sql_stay_text(t: Tour) -> None:
    def has_no_markup() -> None:
        expect(t.page.locator("main img, main script, main b")).to_have_count(0)

    table, column = f"{MARKUP}/`; --", '<b>a`"\'b</b>'
    t.sql(f"""
        CREATE TABLE {quoted(table)} ({quoted(column)} STRING PRIMARY KEY NOT ENFORCED)
          WITH ('connector' = 'keystead', 'map' = 'odd');
        SET 'pipeline.name' = 'odd';
        INSERT INTO {quoted(table)} SELECT '{MARKUP}' FROM ticks""")
    t.open("Pipelines", "odd")
    expect(t.region("SQL").locator("pre")).to_have_text(f"INSERT INTO {quoted(table)} SELECT '{MARKUP}' FROM ticks")
    expect(t.region("Rate")).to_contain_text(re.compile(r"Out[1-9]"))
    has_no_markup()
    t.link("Tables").click()
    expect(t.cells("Tables", table)).to_have_text([table, "table", column, column, "\N{EN DASH}"])
    has_no_markup()
    t.region("Lineage").get_by_role("link", name=f"{table}: table").click()
    expect(t.page.get_by_role("heading", level=1)).to_contain_text(table)
    expect(t.rows("Columns")).to_contain_text([column])
    expect(t.region("Definition")).to_contain_text(f"CREATE TABLE {quoted(table)}")
    expect(t.rows("Preview")).to_have_text([MARKUP])
    has_no_markup()

    t.link("SQL").click()
    t.button(f"Columns of {table}").click()
    t.page.get_by_label("SQL script").fill("SELECT")
    t.button(f"Insert {column}").click()
    t.page.keyboard.type(" FROM")
    t.button(f"Insert {table}").click()
    t.page.keyboard.press("Control+Enter")
    expect(t.rows("Result")).to_have_text([MARKUP])
    has_no_markup()


def many_tables_take_few_requests(t: Tour) -> None:
    t.sql(";".join(f"CREATE VIEW a{number:02} AS SELECT card FROM cards" for number in range(60)))
    t.scripts.clear()
    t.link("Tables").click()
    expect(t.cells("Tables", "a20").nth(2)).to_have_text("card")
    expect(t.rows("Tables")).to_have_count(25)
    described = [script.count("DESCRIBE") for script in t.scripts if "DESCRIBE" in script]
    assert len(described) <= 2 and sum(described) <= 30, t.scripts
    t.button("Next").click()
    expect(t.cells("Tables", "a30").nth(2)).to_have_text("card")
    t.page.get_by_label("Filter by name").fill("CARDS")
    expect(t.rows("Tables")).to_have_count(1)
    expect(t.region("Lineage").get_by_role("link")).to_have_count(40)
    t.sees("leaves out 22 more distant nodes")


@contextmanager
def an_app(t: Tour) -> Iterator[None]:
    """Answers in place of the peer, whose workers need the Python package. That package's tests check the routes."""
    field = {"name": MARKUP, "sql_type": "BIGINT"}
    score = {"name": "score", "kind": "scalar", "parameters": [field], "results": [{"name": "", "sql_type": "DOUBLE"}]}
    versions = [{"number": n, "file_name": "bank.py", "bytes": 9, "sha256": "0" * 64, "deployed_ms": 0} for n in (1, 2)]
    app = {"name": "bank", "active_version": 1, "tasks": ["debit"], "functions": [score], "versions": versions}
    figures = {"calls": 2000, "failures": 3, "call_micros": 3_000_000, "restarts": 4}
    well = {"app": "bank", "peer": "n1", "version": 1, "problem": "", "log": [MARKUP, "a\u202eb"], **figures}
    broken = {**well, "peer": "n2", "version": None, "problem": MARKUP, "calls": 0, "log": []}
    answer = {"apps": [app], "workers": [well, broken], "silent_peers": ["n3"]}
    routes = re.compile("/api/v1/apps(/~bank/logs)?$")
    t.page.route(routes, lambda route: route.fulfill(json=answer))
    yield
    t.link("Tables").click()
    t.page.unroute(routes)


def apps_show_their_workers_and_logs(t: Tour) -> None:
    t.link("Apps").click()
    t.sees("There are no apps")
    t.page.goto(f"{t.url}/#/apps/bank")
    t.sees("There is no such app")
    with an_app(t):
        t.link("Apps").click()
        expect(t.cells("Apps", "bank")).to_have_text(["bank", "1", "1 of 3 peers", "1", "1"])
        t.link("bank").click()
        none = "\N{EN DASH}"
        well, broken = ["n1", "1", "2,000", "3", "1.5 ms", "4", none], ["n2", none, "0", "3", none, "4", MARKUP]
        expect(t.rows("Workers").locator("td")).to_have_text(well + broken)
        t.sees("No answer from n3")
        functions = ["debit", "task", none, none, "score", "scalar", f"{MARKUP} BIGINT", "DOUBLE"]
        expect(t.rows("Functions").locator("td")).to_have_text(functions)
        expect(t.rows("Versions").locator("td:first-child")).to_have_text(["2", "1 active"])
        expect(t.page.get_by_label("Output on n1")).to_have_text(f"{MARKUP}\naU+202Eb")
        expect(t.page.locator("main img, main script")).to_have_count(0)


def a_peer_without_sql_points_to_its_maps(t: Tour) -> None:
    session = {**t.api("GET", "/session"), "sql": False}
    t.page.route("**/api/v1/session", lambda route: route.fulfill(json=session))
    t.page.reload()
    t.sees("built without the feature sql, so it shows no tables")
    t.scripts.clear()
    t.link("SQL").click()
    t.sees("built without the feature sql.")
    t.link("Pipelines").click()
    assert not t.scripts, t.scripts
    t.page.unroute("**/api/v1/session")
    t.page.reload()


def users_log_in_and_see_what_they_may(t: Tour) -> None:
    def log_in(user: str, secret: str) -> None:
        t.page.get_by_label("User").fill(user)
        t.page.get_by_label("Password or token").fill(secret)
        t.page.keyboard.press("Enter")

    def status_of_kill() -> int:
        return t.page.request.post(f"{t.url}/api/v1/dev/peers/n9/kill", data={}).status

    with t.expecting(401):
        t.keystead("user", "create", "root", "--grant", "admin", "--password-stdin", login=False)
        expect(t.page.get_by_role("heading", name="Log in")).to_be_visible()
        assert status_of_kill() == 401
        grants = ["--grant", "read:map:sales*", "--grant", "read:pipeline:sample"]
        t.keystead("user", "create", "ada", *grants, "--no-password")
        token = t.keystead("token", "create", "ada")
        log_in("root", "wrong")
        t.sees("Login failed")
        log_in("root", PASSWORD)
        t.sees("Logged in as root")
        expect(t.page.get_by_role("heading", name="Pipelines")).to_be_visible()
        expect(t.button("Add a peer")).to_be_visible()
        assert status_of_kill() == 409
        t.button("Log out").click()
        log_in("", token)
        t.sees("Logged in as ada")

    t.link("Overview").click()
    t.sees("Doctor's findings need the grant read")
    expect(t.rows("Members")).to_have_count(4)
    expect(t.button("Add a peer")).to_have_count(0)
    assert status_of_kill() == 403
    t.link("Maps").click()
    expect(t.rows("Maps")).to_have_text([re.compile("sales_by_product")])
    t.link("Tables").click()
    expect(t.rows("Tables").locator("td:first-child")).to_have_text(["sales_by_product", "ticks", "tocks"])
    t.link("sales_by_product").click()
    expect(t.rows("Preview").first).to_be_visible()
    t.page.goto(f"{t.url}/#/tables/cards")
    t.sees("No table that you may read has this name")
    t.link("Pipelines").click()
    t.link("sample").click()
    expect(t.rows("Stages")).to_have_count(5)
    expect(t.button("Pause")).to_have_count(0)

    with t.expecting(403):
        t.link("Apps").click()
        t.sees("KS6004")
        t.keystead("user", "grant", "ada", "read")
        t.sees("There are no apps")
    t.requests.clear()
    with an_app(t):
        t.page.goto(f"{t.url}/#/apps/bank")
        t.sees("Logs need the role admin")
    assert not [url for url in t.requests if url.endswith("/logs")]


STEPS = [
    the_overview_shows_the_grid,
    a_sql_pipeline_survives_a_kill_and_a_join,
    the_keyboard_controls_a_pipeline,
    live_results_apply_retractions,
    stored_text_stays_text,
    stale_data_is_marked_and_a_hidden_tab_is_silent,
    tables_show_their_rows_and_lineage,
    indexes_are_shown_if_the_peer_lists_them,
    a_pipeline_shows_its_sql_and_its_charts,
    charts_keep_their_history_and_invent_none,
    the_schema_types_quoted_names,
    names_and_sql_stay_text,
    many_tables_take_few_requests,
    apps_show_their_workers_and_logs,
    a_peer_without_sql_points_to_its_maps,
    users_log_in_and_see_what_they_may,
]


def main(chromium: str, keystead: str, url: str, endpoints: str) -> None:
    expect.set_options(timeout=TIMEOUT_S * 1000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which(chromium) or chromium, args=FLAGS)
        tour = Tour(browser.new_page(color_scheme="light"), keystead, url, endpoints)
        for step in STEPS:
            began = time.monotonic()
            try:
                step(tour)
            except Exception:
                print(step.__name__, "failed on this page:", tour.page.inner_text("body"), *tour.faults, sep="\n")
                raise
            assert not tour.faults, f"{step.__name__}: {tour.faults}"
            print(f"{step.__name__}: {time.monotonic() - began:.1f} s", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
