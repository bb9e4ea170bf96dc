//! Mistakes and unsupported queries are refused with a position and a remedy.

use super::{Script, assert_none};

/// Each line is a script, `=>`, and the parts of its error, separated by `...`.
const REFUSALS: &str = "
SELEC 1 => line 1, column 1 ... did you mean SELECT?
SELECT id FORM e => column 16 ... did you mean FROM?
SELECT * FROM (SELECT * FROM (SELECT id + FROM e WHERE)) => expected ... line 1, column
SELECT * FROM e CROSS APPLY (SELECT 1) => this kind of join ... LATERAL
SELECT _KOI8'a' FROM e => the character set _KOI8 ... leave it out
INSERT INTO m SELECT k, k FROM e ON CONFLICT DO ERROR => this ON CONFLICT ... leave it out
SELECT 'open => unterminated ... column 8
SELECT idd FROM e => there is no column `idd` (line 1, column 8); did you mean `id`?
SELECT e.ID FROM e => column 8 ... did you mean `e.id`? Names are case-sensitive
SELECT 1 FROM e JOIN r ON k = 'a' => `k` is ambiguous (line 1, column 27)
SELECT * FROM fiel => there is no table or view `fiel` (line 1, column 15); did you mean `file`?
SELECT UPER(k) FROM e => there is no function `uper` (line 1, column 8); did you mean `upper`?
SELECT id, v FROM e GROUP BY id => neither grouped nor aggregated (line 1, column 12)
SELECT ? FROM e => the parameter $1 has no value ... column 8
SELECT ?, $2 => both ? and $1
SELECT * FROM TABLE(TUMBEL(e)) => column 21 ... did you mean `TUMBLE`?
SELECT * FROM TUMBLE(TABLE e, DESCRIPTOR(tss), INTERVAL '1' DAY) => column 42 ... did you mean `ts`?
SELECT * FROM TUMBLE(TABLE e, DESCRIPTOR(id), INTERVAL '1' DAY) => `id` is not one (line 1, column 15)
SELECT * FROM TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '0' DAY) => above zero
SELECT * FROM TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '1' MONTH) => without months
SELECT * FROM HOP(TABLE e, DESCRIPTOR(ts), INTERVAL '1' SECOND, INTERVAL '9' DAY) => more than 100000 windows
SELECT * FROM CUMULATE(TABLE e, DESCRIPTOR(ts), INTERVAL '5' HOUR, INTERVAL '1' DAY) => multiple of its step
SELECT * FROM TUMBLE((SELECT MAX(ts) t FROM e), DESCRIPTOR(t), INTERVAL '1' DAY) => only adds rows
SELECT COUNT(*) FROM e JOIN r USING (k) GROUP BY TUMBLE(e.ts, INTERVAL '1' DAY) => needs a time attribute
SELECT COUNT(*) FROM e LEFT JOIN r ON e.ts = r.ts GROUP BY TUMBLE(r.ts, INTERVAL '1' DAY) => needs a time attribute
SELECT * FROM e ORDER BY v => column 17 ... add a LIMIT
SELECT SUM(v) OVER (wx ORDER BY ts) FROM e WINDOW w AS (PARTITION BY k) => there is no window `wx` ... `w`
SELECT * FROM e OFFSET 2 => OFFSET needs a LIMIT
SELECT NTILE(2) OVER (ORDER BY ts) FROM e => NTILE is not supported ... column 8
SELECT SUM(v) OVER (ORDER BY id ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) FROM e => reverse the order
SELECT SUM(v) OVER (ORDER BY ts ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) FROM e => ends at CURRENT ROW
SELECT id FROM e WHERE k IN (SELECT k FROM r WHERE w = v UNION SELECT 'a') => input of UNION ... use a join
SELECT id FROM (SELECT id, RAND() x FROM e) WHERE id > (SELECT COUNT(*) FROM r WHERE w < x) => only by equalities ... use GROUP BY
SELECT (SELECT MAX(t) FROM UNNEST(tags) u (t)) FROM j => only the tables that it is joined to
SELECT CURRENT_WATERMARK(v) FROM e => needs an event-time attribute (line 1, column 8)
SELECT MAX(CURRENT_WATERMARK(ts)) FROM e => select it in a subquery
SELECT k COLLATE x FROM e => not supported: the syntax Collate (line 1
SELECT ts FROM e UNION SELECT ARRAY[1] FROM e => type TIMESTAMP(3) ... type ARRAY<INT>
SELECT SUM(k) FROM e => SUM takes one number, not (STRING); change or CAST its arguments (line 1
SELECT * FROM e TABLESAMPLE (10) => TABLESAMPLE is not supported
SELECT id FROM e LEFT JOIN r ON v < w * RAND() => could not be retracted
SELECT * FROM e JOIN r FOR SYSTEM_TIME AS OF e.ts ON e.k = r.k => needs a primary key and an event time
CREATE VIEW l AS SELECT k, ts, w FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts DESC) AS n FROM r) WHERE n = 1 AND w > 8; SELECT * FROM e JOIN l FOR SYSTEM_TIME AS OF e.ts ON e.k = l.k => filter it in ON
SELECT * FROM e JOIN r FOR SYSTEM_TIME AS OF PROCTIME() ON e.k = r.k => supports lookups
SELECT * FROM e JOIN m FOR SYSTEM_TIME AS OF PROCTIME() ON e.k = label => whole primary key ... line 1
SELECT * FROM e FULL JOIN m FOR SYSTEM_TIME AS OF PROCTIME() ON e.k = m.k => inner or left join
SELECT * FROM e MATCH_RECOGNIZE (ORDER BY ts MEASURES A.v AS v PATTERN (A | B) DEFINE A AS TRUE) => alternatives
SELECT * FROM e MATCH_RECOGNIZE (ORDER BY ts MEASURES dwn.v AS v PATTERN (down) DEFINE down AS TRUE) => `down`?
SELECT * FROM e MATCH_RECOGNIZE (ORDER BY ts MEASURES SUM(A.v + B.v) AS v PATTERN (A B) DEFINE A AS TRUE) => only one
SELECT * FROM e MATCH_RECOGNIZE (ORDER BY v MEASURES A.v AS v PATTERN (A) DEFINE A AS TRUE) => needs a time attribute
INSERT INTO file SELECT k, COUNT(*) FROM e GROUP BY k => only takes new rows (line 1, column 13)
INSERT INTO file SELECT id, k FROM e => `k` is of type STRING, but the query gives INT
INSERT INTO file SELECT k FROM e => gives 1 columns, but the INSERT takes 2
INSERT INTO m (lable) VALUES ('a') => column 16 ... did you mean `label`?
INSERT INTO m (label) VALUES ('a') => `k` is NOT NULL
CREATE TABLE t (a STRNG) => column 19 ... did you mean `STRING`?
CREATE TABLE t (a INT, a INT) => `a` is given twice (line 1, column 24)
CREATE TABLE t (a DECIMAL(39, 2)) => from 1 to 38
CREATE TABLE t (aa INT, b AS ab + 1) WITH ('connector' = 'blackhole') => column 30 ... did you mean `aa`?
CREATE TABLE t (a TIMESTAMP, WATERMARK FOR a AS a) WITH ('connector' = 'blackhole') => use a TIMESTAMP(3)
CREATE TABLE t (a INT) WITH ('connector' = 'blackhol') => blackhole
CREATE TABLE t (WATERMARK FOR ts AS ts) LIKE e => already has a watermark
CREATE VIEW a AS SELECT 1 AS x; CREATE OR REPLACE VIEW a AS SELECT * FROM a => reads itself
CREATE VIEW a AS SELECT 1 AS x; CREATE VIEW b AS SELECT * FROM a; CREATE VIEW a AS SELECT 'x'; TABLE b => have changed
CREATE VIEW s AS SELECT * FROM e /*+ OPTIONS('password' = 'x') */ => cannot hold a secret
SET 'table.exec.state.tll' = '1 h' => did you mean `table.exec.state.ttl`?
SET 'table.exec.state.ttl' = 'long' => write a duration
SET 'table.local-time-zone' = 'Berlin' => use a name such as 'Europe/Berlin'
";

#[test]
fn mistakes_say_where_and_what_to_do() {
    let script = Script::with_tables();
    assert_none(REFUSALS.trim().lines().filter_map(|line| {
        let (text, expected) = line.split_once(" => ").unwrap();
        let refusal = script.refusal(text);
        (!expected.split(" ... ").all(|part| refusal.contains(part))).then(|| format!("{line}\n    but: {refusal}"))
    }));
}

#[test]
fn positions_count_from_the_start_of_the_script() {
    let refusal = Script::with_tables().refusal("SELECT 'é'; -- a comment\nSELECT 1; SELECT 'é',\n  'é', idd FROM e");
    assert!(refusal.contains("(line 3, column 8)"), "{refusal}");
    let refusal = Script::with_tables().refusal("SELECT 'é';\nSELECT 'é'; SELECT idd FROM e");
    assert!(refusal.contains("(line 2, column 20)"), "{refusal}");
}
