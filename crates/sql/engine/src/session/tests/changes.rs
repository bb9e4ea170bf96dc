//! Each kind of change, against a job that never stopped.

use super::{Job, plan};
use crate::tables::CONNECTORS;
use keystead_sql_streaming::evolution::{self, Fate, Options, Output};
use keystead_sql_types::functions::Functions;
use keystead_stream::engine::savepoint::Channel;

/// The savepoint is taken after the rows whose `id` is below this.
pub(super) const CUT: u64 = 30;

/// `e` and `f` only add rows, `u` has upserts by `k`, and `c` is a changelog without a key.
fn sources() -> String {
    let table = |name: &str, rest: &str, option: &str, line: fn(u64) -> String| {
        let data = Vec::from_iter((0..2 * CUT).map(line)).join(";");
        format!(
            "CREATE TABLE {name} (id BIGINT, k BIGINT, a BIGINT, b BIGINT {rest})
             WITH ('connector' = 'values', 'data' = '{data}' {option});"
        )
    };
    let time = ", ts AS TO_TIMESTAMP_LTZ(id * 1000, 3), WATERMARK FOR ts AS ts - INTERVAL '5' SECOND";
    [
        table("e", time, "", |id| format!("{id},{},{},{}", id % 5, id * 37 % 61, id * 11 % 7)),
        table("f", time, "", |id| format!("{id},{},{},{}", id / 2 % 4, id * 23 % 67, id % 3)),
        table("u", ", PRIMARY KEY (k) NOT ENFORCED", ", 'upserts' = 'true'", |id| {
            format!(
                "{},{id},{},{},{}",
                if id % 4 == 3 { "-D" } else { "+I" },
                id % if id < CUT { 9 } else { 3 },
                id * 5 % 13,
                id % 2
            )
        }),
        table("c", "", ", 'changelog' = 'true'", |id| match id {
            ..40 => format!("+I,{id},{},{id},1", id % 3),
            _ => format!("-D,{0},{1},{0},1", id - 40, (id - 40) % 3),
        }),
    ]
    .concat()
}

/// A job of inserts. Each has the form `TABLE KEY COLUMNS: QUERY`, with a letter for each column and `-` for no key.
pub(super) fn inserts(inserts: &[&str]) -> String {
    let one = |insert: &&str| {
        let (head, query) = insert.split_once(':').unwrap();
        let [table, key, columns] = head.split(' ').collect::<Vec<_>>()[..] else { panic!("{head}") };
        let list = |letters: &str, ty: &str| Vec::from_iter(letters.chars().map(|it| format!("{it}{ty}"))).join(", ");
        let key = if key == "-" { String::new() } else { format!(", PRIMARY KEY ({}) NOT ENFORCED", list(key, "")) };
        let definition =
            format!("CREATE TABLE {table} ({}{key}) WITH ('connector' = 'keystead');", list(columns, " BIGINT"));
        (definition, format!("INSERT INTO {table} {query};"))
    };
    let (tables, statements): (String, String) = inserts.iter().map(one).unzip();
    format!("{}{tables}\nEXECUTE STATEMENT SET BEGIN {statements} END", sources())
}

/// Picks one of the alternatives in each `{old|new|reference}`. The reference is the new text unless it is given.
fn variant(template: &str, which: usize) -> String {
    let pieces = template.split(['{', '}']).enumerate();
    pieces
        .map(|(at, piece)| if at % 2 == 0 { piece } else { piece.split('|').take(which + 1).last().unwrap() })
        .collect()
}

fn changed(old: &[&str], new: &[&str]) -> keystead_stream::Result<Job> {
    Job::start(&inserts(old)).read(CUT).change(&inserts(new), Options::default(), false)
}

fn assert_result(job: &mut Job, reference: &str) {
    let expected = Job::start(&inserts(&[reference])).finish(&reference[..1]);
    assert!(!expected.is_empty(), "{reference}");
    assert_eq!(job.finish(&reference[..1]), expected, "{reference}");
}

#[test]
fn a_changed_insert_ends_as_its_reference_does() {
    for template in [
        "o k {kab|kba}: SELECT k, {SUM(a), SUM(b)|SUM(b), SUM(a)} FROM e GROUP BY k",
        // Most of these keys get no further row, so the table must be written again.
        "o k kab: SELECT id / 4, {SUM(a), SUM(b)|SUM(b), SUM(a)} FROM e GROUP BY id / 4",
        "o k {ka|kb}: SELECT id / 4, SUM(a) FROM e GROUP BY id / 4",
        "o k ka: SELECT id / 4, {SUM(a)|2 * SUM(a)} FROM e GROUP BY id / 4",
        "o k ka: SELECT k, SUM(a) FROM e {WHERE a > 3 AND b < 6|AS x WHERE x.b < 6 AND x.a > 3} GROUP BY k",
        "o k {k|ka}: SELECT k {|, SUM(a)|, SUM(a) FILTER (WHERE id >= 30)} FROM e GROUP BY k",
        // Retractions find the sets that have moved.
        "o k {kxyz|kzx}: SELECT k, {MIN(a), MAX(a), COUNT(DISTINCT a)|COUNT(DISTINCT a), MIN(a)} FROM c GROUP BY k",
        "o k {kxyz|kyz}: SELECT k, {MIN(a),|} CAST(PERCENTILE(a, 0.5) AS INT), CARDINALITY(COLLECT(a)) FROM c GROUP BY k",
        "o b bx: SELECT b, CAST(PERCENTILE(a, {0|1}) AS INT) FROM u GROUP BY b",
        // An aggregate that is added over updates is computed from the state before it.
        "o n {nx|nxy}: SELECT MOD(s, 3), COUNT(*) {|, MAX(s)} FROM (SELECT k, SUM(a) s FROM e GROUP BY k) GROUP BY MOD(s, 3)",
        "o b {bx|bxy}: SELECT b, SUM(a) {|, MIN(a)} FROM u GROUP BY b",
        "o k {ka|kab}: SELECT k, a {|, b|, CASE WHEN id >= 30 THEN b END} FROM u",
        "o i {ia|iab}: SELECT id, a {|, b|, CASE WHEN id >= 30 THEN b END} FROM c",
        // Joins.
        "o ij {ijab|ijba}: SELECT x.id, f.id, {x.a, x.b|x.b, x.a} FROM (SELECT id, k, {a, b|b, a} FROM e) x JOIN f ON x.k = f.k",
        "o ij ij: SELECT e.id, f.id FROM e JOIN f ON {e.k = f.k AND e.b = f.b|e.b = f.b AND e.k = f.k}",
        "o ij {ij|ija}: SELECT e.id, f.id {|, e.a|, CASE WHEN e.id >= 30 THEN e.a END} FROM e JOIN f ON e.k = f.k",
        "o k {kxy|kx}: SELECT e.k, SUM(e.b) {, SUM(e.a + f.a)|} FROM e JOIN f ON e.k = f.k GROUP BY e.k",
        "o i {ia|iab}: SELECT e.id, u.a {|, u.b|, CASE WHEN u.id >= 30 THEN u.b END} FROM e LEFT JOIN u ON e.k = u.k",
        "o i {iab|ib}: SELECT e.id, {u.a,|} u.b FROM e JOIN u ON e.k = u.k",
        "o i {is|isn}: SELECT f.id, s {|, n} FROM f JOIN
           (SELECT k, SUM(a) s {|, COUNT(*) n|, COUNT(*) FILTER (WHERE id >= 30) n} FROM e GROUP BY k) g ON f.k = g.k",
        "o i {ia|i}: SELECT id {, a|} FROM e WHERE NOT EXISTS (SELECT 1 FROM u WHERE u.k = e.k)",
        "o ij ija: SELECT x.id, f.id, x.a FROM (SELECT {id, k, a|a, k, id}, ts FROM e) x
           JOIN f ON x.k = f.k AND f.ts BETWEEN x.ts AND x.ts + INTERVAL '9' SECOND",
        "o i ia: WITH v AS (SELECT {k, a|a, k}, ts FROM
           (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts DESC) r FROM f) WHERE r = 1)
           SELECT x.id, v.a FROM (SELECT {id, k|k, id}, ts FROM e) x JOIN v FOR SYSTEM_TIME AS OF x.ts ON x.k = v.k",
        // Ranks.
        "o kr {kra|krai}: SELECT k, r, a {|, id|, CASE WHEN id >= 30 THEN id END} FROM
           (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY a) r FROM e) WHERE r <= 3",
        "o k {kib|kb}: SELECT k, {id,|} b FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY a) r FROM e) WHERE r = 1",
        "o r {rk|rkm}: SELECT r, k {|, m} FROM (SELECT *, ROW_NUMBER() OVER (ORDER BY s, k) r FROM
           (SELECT k, SUM(a) s, MAX(b) m FROM e GROUP BY k)) WHERE r <= 3",
        "o b bi: SELECT m, id FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY m ORDER BY ts) r FROM
           (SELECT {id, id / 3 m|id / 3 m, id}, ts FROM e)) WHERE r = 1",
        // Rows that wait for the watermark.
        "o i {ixy|iyx}: SELECT id, {SUM(a) OVER v, SUM(b) OVER w|SUM(b) OVER w, SUM(a) OVER v} FROM e
           WINDOW v AS (PARTITION BY k ORDER BY ts ROWS 2 PRECEDING), w AS (PARTITION BY k ORDER BY ts ROWS 4 PRECEDING)",
        "o i {ixyz|izyx}: SELECT id, {LAG(a) OVER w, SUM(a) OVER w, LAG(b, 2) OVER w|LAG(b, 2) OVER w, SUM(a) OVER w, LAG(a) OVER w}
           FROM e WINDOW w AS (PARTITION BY k ORDER BY ts RANGE BETWEEN INTERVAL '20' SECOND PRECEDING AND CURRENT ROW)",
        "o i ia: SELECT id, a FROM (SELECT {id, a|a, id}, ts FROM e) ORDER BY ts",
        "o i iae: SELECT id, a, SECOND(window_end) FROM
           SESSION((SELECT {id, a|a, id}, k, ts FROM f) PARTITION BY k, DESCRIPTOR(ts), INTERVAL '3' SECOND)",
        "o k {kxy|kyx}: SELECT k, {COUNT(DISTINCT a), SUM(DISTINCT b)|SUM(DISTINCT b), COUNT(DISTINCT a)} FROM
           SESSION(TABLE e PARTITION BY k, DESCRIPTOR(ts), INTERVAL '9' SECOND) GROUP BY k, window_start, window_end",
        "o k {kxyz|kyxz}: SELECT k, {COUNT(DISTINCT a), SUM(DISTINCT b)|SUM(DISTINCT b), COUNT(DISTINCT a)}, COUNT(window_end)
           FROM TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '1' MINUTE) GROUP BY k, window_start, window_end",
        "o i ij: SELECT i, j FROM e MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts
           MEASURES {x.id AS i, y.id AS j|y.id AS j, x.id AS i} PATTERN (x y) DEFINE y AS y.a > x.a)",
        "o k ka: SELECT k, SUM(a) FROM (SELECT k, a FROM {e|f} UNION ALL SELECT k, a FROM {f|e}) GROUP BY k",
        "o - b: SELECT b FROM e {|WHERE k > 1|WHERE k > 1 OR id < 30}",
    ] {
        let [old, new, reference] = [0, 1, 2].map(|which| variant(template, which));
        assert_result(&mut changed(&[&old], &[&new]).unwrap_or_else(|error| panic!("{template}: {error}")), &reference);
    }
}

#[test]
fn inserts_are_added_removed_and_separated() {
    let (sums, copy) = ("o k ka: SELECT k, SUM(a) FROM e GROUP BY k", "p k ka: SELECT k, SUM(a) FROM e GROUP BY k");
    let by_b = "p b ba: SELECT b, SUM(a) FROM e GROUP BY b";
    let mut job = changed(&[sums], &[by_b, sums]).unwrap();
    assert_result(&mut job, sums);
    assert_result(&mut job, "p b ba: SELECT b, SUM(a) FROM e WHERE id >= 30 GROUP BY b");
    assert_result(&mut changed(&[by_b, sums], &[sums]).unwrap(), sums);

    // One operator becomes two.
    let mut job = changed(&[sums, copy], &[sums, "p k kan: SELECT k, SUM(a), COUNT(*) FROM e GROUP BY k"]).unwrap();
    assert_result(&mut job, sums);
    assert_result(&mut job, "p k kan: SELECT k, SUM(a), COUNT(*) FILTER (WHERE id >= 30) FROM e GROUP BY k");

    // What is added behind updates gets the rows that those will retract, and what was there gets nothing twice.
    let (kept, added) = ("o b bn: SELECT b, SUM(a) FROM u GROUP BY b", "p a an: SELECT a, COUNT(*) FROM u GROUP BY a");
    let mut job = changed(&[kept], &[added, kept]).unwrap();
    assert_result(&mut job, kept);
    assert_result(&mut job, added);
}

#[test]
fn rows_that_keep_a_columns_old_meaning_are_reported() {
    let template = "o i iab: SELECT e.id, {u.a, u.b|u.b, u.a} FROM e LEFT JOIN u ON e.k = u.k";
    let mut job = Job::start(&inserts(&[&variant(template, 0)]));
    let (saved, _) = job.read(CUT).harness.savepoint().unwrap();
    let new = plan(&inserts(&[&variant(template, 1)]), None);
    let (report, _) =
        evolution::compare((&saved, &job.plan), &new, Options::default(), &Functions::default(), CONNECTORS).unwrap();
    assert_eq!(report.check(false), Ok(()));
    assert!(report.states.contains(&(Fate::Changed, "the earlier rows of o keep their old value of a".to_owned())));
}

#[test]
fn other_changes_are_refused_in_the_words_of_sql() {
    for (template, words, can_be_accepted) in [
        (
            "o k ka: SELECT {k|b}, SUM(a) FROM e GROUP BY {k|b}",
            "SUM(a) GROUP BY k over e, but the query has SUM(a) GROUP BY b over e",
            true,
        ),
        ("o k ka: SELECT k, SUM(a) FROM {e|f} GROUP BY k", "but the query has SUM(a) GROUP BY k over f", true),
        ("o k ka: SELECT k, SUM({a|b}) FROM e GROUP BY k", "SUM(a) for o.a, but the query has SUM(b)", true),
        ("o k ka: SELECT k, SUM(a) FROM e WHERE b > {1|2} GROUP BY k", "ignore-changed-filters", true),
        ("o k ka: SELECT k, SUM(a) FROM e GROUP BY k HAVING SUM(a) > {1|200}", "would go stale", true),
        ("o k ka: SELECT k {|+ 1}, SUM(a) FROM e GROUP BY k", "primary key differently", true),
        ("o - {ka|kab}: SELECT k, a {|, b} FROM u", "there is no primary key", true),
        ("{o|p} k ka: SELECT k, {SUM|MAX}(a) FROM e GROUP BY k", "the state of SUM(a)", true),
        ("o i ia: SELECT e.id, f.a FROM e JOIN f ON e.{a|b} = f.id", "INNER JOIN ON a = id over e and f, but", true),
        ("o i ia: SELECT id, x FROM e JOIN (VALUES (1, {2|3})) v (k, x) ON e.k = v.k", "INNER JOIN", true),
        (
            "o k ka: SELECT k, SUM(a) FROM SESSION(TABLE e PARTITION BY k, DESCRIPTOR(ts), INTERVAL '{9|8}' SECOND)
             GROUP BY k, window_start, window_end",
            "SESSION(8000 ms)",
            true,
        ),
        (
            "o k {ka|kan}: SELECT k, SUM(a) {|, COUNT(*)} FROM c GROUP BY k",
            "the added COUNT(*) would get retractions",
            false,
        ),
        ("o b bx: SELECT b, SUM({a|id}) FROM u GROUP BY b", "but the query has SUM(id), which starts empty", true),
        ("{o|p} k ka: SELECT k, a FROM u {|WHERE b = 1}", "the saved state lacks b", true),
        ("o i ia: SELECT id, x FROM e JOIN (VALUES (1, 2)) v (k, x) ON e.{k|b} = v.k", "VALUES has ended", false),
        ("o i {i|ia}: SELECT c.id {|, c.a} FROM e JOIN c ON e.id = c.id", "its rows lack a", false),
    ] {
        let (mut job, new) = (Job::start(&inserts(&[&variant(template, 0)])), inserts(&[&variant(template, 1)]));
        let error = job.read(CUT).change(&new, Options::default(), false).err().expect(template);
        assert!(error.cause().contains(words), "{template}: {error}");
        assert_eq!(error.remedy().contains("ignore-unclaimed-state"), can_be_accepted, "{template}: {error}");
        assert_eq!(job.change(&new, Options::default(), true).is_ok(), can_be_accepted, "{template}");
    }
}

#[test]
fn the_settings_keep_or_drop_the_state_behind_a_changed_filter() {
    let sums = |condition: &str| format!("o k ka: SELECT k, SUM(a) FROM e WHERE {condition} GROUP BY k");
    let (mut job, new) = (Job::start(&inserts(&[&sums("b > 1")])), inserts(&[&sums("b > 3")]));
    let keeps = Options { ignores_filters: true, ..Options::default() };
    assert_result(&mut job.read(CUT).change(&new, keeps, false).unwrap(), &sums("b > 3 OR b > 1 AND id < 30"));
    assert_result(&mut job.change(&new, Options::default(), true).unwrap(), &sums("b > 3 AND id >= 30"));
}

#[test]
fn ignored_filters_still_tell_branches_apart() {
    let counts = |branches: &[u8]| {
        let windows = "TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '1' MINUTE)";
        let branch = |b| format!("SELECT {b}, SUM(a) FROM {windows} WHERE b = {b} GROUP BY window_start, window_end");
        format!("o b ba: {}", Vec::from_iter(branches.iter().map(branch)).join(" UNION ALL "))
    };
    let keeps = Options { ignores_filters: true, ..Options::default() };
    let change =
        |old, new| Job::start(&inserts(&[&counts(old)])).read(CUT).change(&inserts(&[&counts(new)]), keeps, false);
    assert_result(&mut change(&[1, 2], &[2, 1]).unwrap(), &counts(&[1, 2]));
    assert!(change(&[1], &[2, 1]).is_err_and(|error| error.cause().contains("several filters")));
}

#[test]
fn renamed_tables_keep_their_state() {
    let script = |name: &str| {
        format!(
            "CREATE TABLE {name}_in (k BIGINT, pt AS PROCTIME()) WITH ('connector' = 'values', 'data' = '1;1;1');
             CREATE TABLE {name}_map (k BIGINT PRIMARY KEY NOT ENFORCED) WITH ('connector' = 'keystead', 'map' = 'm');
             CREATE TABLE {name} (k BIGINT PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ('connector' = 'keystead', 'map' = 'o');
             INSERT INTO {name} SELECT i.k, COUNT(*) FROM {name}_in i
               LEFT JOIN {name}_map FOR SYSTEM_TIME AS OF i.pt m ON i.k = m.k GROUP BY i.k"
        )
    };
    let mut job = Job::start(&script("a"));
    job.harness.put("m", &7_i64, &7).unwrap();
    let rows = job.read(2).change(&script("b"), Options::default(), false).unwrap().finish("o");
    assert_eq!(rows, [serde_json::json!({ "k": 1, "n": 3 })]);
}

#[test]
fn captured_deletes_find_their_rows_after_a_column_is_added() {
    let file = tempfile::Builder::new().prefix("changes").tempfile().unwrap();
    let events = [("c", "after", 1), ("c", "after", 2), ("d", "before", 1), ("c", "after", 3)];
    let lines =
        events.map(|(op, side, k)| serde_json::json!({ "op": op, side: { "k": k, "a": 5, "b": 6 } }).to_string());
    std::fs::write(&file, lines.join("\n")).unwrap();
    let script = |statements: &[&str]| {
        format!(
            "CREATE TABLE d (k BIGINT PRIMARY KEY NOT ENFORCED, a BIGINT, b BIGINT)
             WITH ('connector' = 'filesystem', 'path' = '{}', 'format' = 'debezium-json'); {}",
            file.path().display(),
            inserts(statements)
        )
    };
    let (wider, counts) = ("o k kab: SELECT k, a, b FROM d", "p a an: SELECT a, COUNT(*) FROM d GROUP BY a");
    // Without the table's rows as state, nothing can be counted from here on.
    for keeps_rows in [true, false] {
        let old = script(&["o k ka: SELECT k, a FROM d"]);
        let mut job = Job::start(&format!("SET 'table.exec.source.cdc-events-duplicate' = '{keeps_rows}'; {old}"));
        let rows = job.read(2).change(&script(&[wider]), Options::default(), false).unwrap().finish("o");
        assert_eq!(rows, [serde_json::json!({ "k": 3, "a": 5, "b": 6 }), serde_json::json!({ "k": 2, "a": 5 })]);
        let counted = job.change(&script(&[counts, wider]), Options::default(), false).map(|mut job| job.finish("p"));
        assert_eq!(counted.ok(), keeps_rows.then(|| vec![serde_json::json!({ "a": 5, "n": 2 })]));
    }
}

#[test]
fn a_new_insert_gets_all_captured_rows_whose_key_does_not_fit_its_type() {
    let file = tempfile::Builder::new().prefix("events").tempfile().unwrap();
    let event =
        |op: &str, side: &str, k: u64| format!("{}\n", serde_json::json!({ "op": op, side: { "k": k, "a": k } }));
    let events: String = (1..=150).map(|k| event("c", "after", k)).chain([event("d", "before", 150)]).collect();
    std::fs::write(&file, events).unwrap();
    let table = format!(
        "CREATE TABLE d (k DATE PRIMARY KEY NOT ENFORCED, a BIGINT)
         WITH ('connector' = 'filesystem', 'path' = '{}', 'format' = 'debezium-json');",
        file.path().display()
    );
    let (old, added) = ("o a an: SELECT a, COUNT(*) FROM d GROUP BY a", "p - s: SELECT SUM(a) FROM d");
    let mut job = Job::start(&format!("{table} {}", inserts(&[old])));
    let mut job =
        job.read(140).change(&format!("{table} {}", inserts(&[old, added])), Options::default(), false).unwrap();
    assert_eq!(job.finish("p"), [serde_json::json!({ "s": 149 * 150 / 2 })]);
}

fn view(name: &str, query: &str) -> String {
    format!("{}\nCREATE MATERIALIZED VIEW {name} AS {query}", sources())
}

#[test]
fn a_view_has_all_its_rows_or_is_refused() {
    const WINDOWS: &str = "FROM TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '7' SECOND) GROUP BY window_start, window_end";
    // With whether a new view, and one that is replaced, can start from the savepoint.
    for (template, outcomes) in [
        ("SELECT id / 4 AS q, SUM(a) AS s FROM e GROUP BY id / 4", [true, true]),
        ("SELECT id / 4 AS q, {SUM(a) AS s|2 * SUM(a) AS t} FROM e GROUP BY id / 4", [true, true]),
        ("SELECT id / 4 AS q, SUM(a) AS s FROM e GROUP BY id / 4 {|HAVING SUM(a) > 120}", [true, false]),
        ("SELECT DISTINCT a FROM e", [true, true]),
        ("SELECT b {|+ 1 AS b} FROM u", [true, false]),
        // Both take several pieces for one key.
        ("SELECT x.b, x.wide, f.k FROM (SELECT b, REPEAT('x', CAST(400 + b AS INT)) wide FROM e) x, f", [true, true]),
        (
            "SELECT * FROM (SELECT id, REPEAT('x', CAST(4000 + b AS INT)) wide FROM e) ORDER BY id LIMIT 25 OFFSET 2",
            [true, true],
        ),
        ("SELECT e.id, u.a FROM e LEFT JOIN u ON e.k = u.k", [false, true]),
        ("SELECT id {|, a|, CASE WHEN id >= 30 THEN a END AS a} FROM e", [false, true]),
        (&format!("SELECT window_start, window_end, SUM(a) AS s {WINDOWS}"), [false, true]),
        (&format!("SELECT window_start, window_end, SUM(a) AS {{s|t}} {WINDOWS}"), [false, false]),
    ] {
        let expected = Job::start(&view("v", &variant(template, 2))).finish("v");
        let mut job = Job::start(&view("v", &variant(template, 0)));
        job.read(CUT);
        for ((output, name), starts) in [(Output::NewView, "w"), (Output::ReplacedView, "v")].into_iter().zip(outcomes)
        {
            match job.change(&view(name, &variant(template, 1)), Options { output, ..Options::default() }, !starts) {
                Ok(mut job) => assert!(starts && job.finish(name) == expected, "{output:?}: {template}"),
                Err(error) => assert!(!starts && error.cause().contains("rows"), "{output:?}: {template}: {error}"),
            }
        }
    }
}

#[test]
fn rows_in_flight_stop_only_a_change_of_their_layout() {
    for (template, needs_drain) in [
        ("o n nx: SELECT s, COUNT(*) FROM (SELECT k, SUM(a) s {|, MAX(a)} FROM e GROUP BY k) GROUP BY s", false),
        ("o n {nxy|nx}: SELECT s, COUNT(*) {, SUM(k)|} FROM (SELECT k, SUM(a) s FROM e GROUP BY k) GROUP BY s", true),
        ("o n {nx|nxy}: SELECT s, COUNT(*) {|, SUM(s)} FROM (SELECT k, SUM(a) s FROM e GROUP BY k) GROUP BY s", true),
    ] {
        let mut job = Job::start(&inserts(&[&variant(template, 0)]));
        let (mut saved, _) = job.read(CUT).harness.savepoint().unwrap();
        let edge = saved.graph.inputs(saved.graph.find("group-2").unwrap()).next().unwrap();
        saved.parts[0].channels.push(Channel { edge, sender: 0, receiver: 0, end: 1 });
        let new = plan(&inserts(&[&variant(template, 1)]), None);
        let (report, _) =
            evolution::compare((&saved, &job.plan), &new, Options::default(), &Functions::default(), CONNECTORS)
                .unwrap();
        assert_eq!(report.check(true).is_err_and(|it| it.remedy().contains("STOP JOB")), needs_drain, "{template}");
    }
}

#[test]
fn windows_continue_only_in_their_time_zone() {
    let job = |zone: &str, columns: &str, values: &str| {
        let insert = format!(
            "o w {columns}: SELECT EXTRACT(EPOCH FROM window_end), {values}
             FROM HOP(TABLE e, DESCRIPTOR(ts), INTERVAL '7' SECOND, INTERVAL '21' SECOND) GROUP BY window_start, window_end"
        );
        format!("SET 'table.local-time-zone' = '{zone}'; {}", inserts(&[&insert]))
    };
    let (old, new) = (job("Asia/Kolkata", "wab", "SUM(a), SUM(b)"), job("Asia/Kolkata", "wba", "SUM(b), SUM(a)"));
    let change = |new: &str| Job::start(&old).read(CUT).change(new, Options::default(), false);
    assert_eq!(change(&new).unwrap().finish("o"), Job::start(&new).finish("o"));
    let error = change(&job("UTC", "wab", "SUM(a), SUM(b)")).err().unwrap();
    assert!(error.cause().contains("in the time zone Asia/Kolkata"), "{error}");
}

#[test]
fn sorted_partitions_volatile_values_and_joined_times_continue_only_as_they_were() {
    let sorted = "o i is: SELECT id, SUM(b) OVER (PARTITION BY k ORDER BY a DESC) FROM c";
    for insert in [
        sorted,
        "o k ks: SELECT k, SUM(a) FROM c GROUP BY k HAVING RAND() < 2",
        "o i in: SELECT MIN(f.id), COUNT(*) FROM e JOIN f ON f.ts BETWEEN e.ts - INTERVAL '9' SECOND AND e.ts
            GROUP BY TUMBLE(f.ts, INTERVAL '5' SECOND)",
        "o i i: SELECT id FROM e WHERE ts > CURRENT_WATERMARK(ts)",
    ] {
        assert_result(&mut changed(&[insert], &[insert]).unwrap(), insert);
    }
    for (old, new) in [("SUM", "MAX"), ("DESC", "ASC"), ("DESC", "DESC ROWS 1 PRECEDING")] {
        let refusal = changed(&[sorted], &[&sorted.replace(old, new)]).err().unwrap();
        assert!(refusal.cause().contains("OVER PARTITION BY k"), "{refusal}");
    }
}

#[test]
fn a_list_in_the_order_of_arrival_is_not_computed_again_from_state() {
    for name in ["LISTAGG", "STRING_AGG"] {
        let template = format!(
            "o b {{bx|bxy}}: SELECT b, SUM(a) {{|, CHAR_LENGTH({name}(CAST(a AS STRING), '-'))}} FROM u GROUP BY b"
        );
        let refusal = changed(&[&variant(&template, 0)], &[&variant(&template, 1)]).err().expect(name);
        assert!(refusal.cause().contains("would get retractions"), "{refusal}");
    }
}

#[test]
fn state_behind_a_shared_random_call_continues_behind_separate_ones() {
    for branch in ["SELECT k, UUID() AS u FROM e", "SELECT k, MAX(UUID()) AS u FROM e GROUP BY k, id"] {
        let count = |from: &str| inserts(&[&format!("o k kn: SELECT k, COUNT(u) FROM ({from}) GROUP BY k")]);
        let shared = count(&format!("WITH w AS ({branch}) SELECT * FROM w UNION ALL SELECT * FROM w"));
        let separate = count(&format!("{branch} UNION ALL {branch}"));
        let mut job = Job::start(&shared).read(CUT).change(&separate, Options::default(), false).unwrap();
        assert_eq!(job.finish("o"), Job::start(&separate).finish("o"), "{branch}");
    }
}
