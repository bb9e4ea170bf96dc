//! A value has the same text in a snapshot and in the log.

use super::*;

/// On each line a type, and values of it.
const TYPES: &str = r#"tinyint | -128 | 127
tinyint unsigned | 255 | 0
smallint | -32768 | -1
mediumint | -8388608 | -1 | 8388607
int(8) zerofill | 4294967295 | 7
bigint | -9223372036854775808 | 0
bigint unsigned | 18446744073709551615 | 2
decimal(65, 30) | -12345678901234567890123456789012345.123456789012345678901234567891 | 0 | -0.000000000001 | 1000000000
decimal(6, 2) zerofill | 1.5 | 0
decimal(9, 9) | -0.5 | 0.000000001
decimal(18, 0) | -1000000000 | 0
float | 1.2345678 | -0e0 | 3.4028234e38 | 1e-40 | 16777216
float(7, 2) | 1.1 | -3
double | 0.1e0 + 0.2e0 | -0e0 | 1.7976931348623157e308 | 5e-324
bit(1) | 0 | 1
bit(9) | 257 | 0
bit(64) | 18446744073709551615 | 1
year | 0 | 1901 | 2155
date | '0000-00-00' | '2024-00-00' | '2024-02-31' | '9999-12-31' | '0001-01-01'
time | '-838:59:59' | '00:00:00' | '-00:00:01'
time(1) | '-00:00:00.1' | '-01:02:03.9' | '100:00:00.5'
time(4) | '-00:00:01.0001' | '-00:01:00'
time(6) | '-00:00:00.000001' | '23:59:59.999999'
datetime | '0000-00-00' | '9999-12-31 23:59:59'
datetime(3) | '1000-01-01 00:00:00.001' | '2024-02-29 12:00:00'
datetime(6) | '9999-12-31 23:59:59.999999' | '0000-00-00'
timestamp | '0000-00-00' | '2038-01-19 00:14:07' | '2024-01-01'
timestamp(5) | '0000-00-00' | '2024-03-31 02:30:00.00001'
char(3) | 'a ' | '' | ' 😀' | 'B'
char(100) | REPEAT('é', 100) | 'x\t'
varchar(300) | 'a\0\\''"\n ' | REPEAT('😀', 300) | 'Z'
varchar(40) CHARSET latin1 | x'808182838485868788898a8b8c8d8e8f909192939495969798999a9b9c9d9e9fa0ff' | 'a'
char(5) CHARSET utf16 | 'a😀 ' | ''
char(5) CHARSET gbk | '中文' | 'a'
tinytext CHARSET cp1251 | 'привет'
varchar(5) CHARSET sjis | '表\\~' | '\\~'
binary(4) | x'0100' | '' | 'a   '
varbinary(4) | x'ff00' | '' | x'ff'
mediumblob | x'00ff' | REPEAT('x', 70000)
point | POINT(1, 2)
enum('z''s', 'a,\\b', 'é') CHARSET latin1 | 1 | 2 | 3 | 'other'
set('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'é') | '' | 'é,a'
json | 'null' | '{"bb": [1, -70000, 18446744073709551615, true, {}], "c": "é\\n\\u001f\\"/", "": []}'
json | JSON_ARRAY(REPEAT('x', 70000), -70000)
json | '[1.0, -0.0, 0.1, 1e14, 1e15, 1.5e15, 1234567890123456.5, 1234567890123456e0]'
json | '[1e-7, 1.2345678901234567e-15, 1e-15, 1e-16, 1e300]'
json | JSON_ARRAY(1.50, -0.5, DATE '2024-01-31', TIME '-01:02:03', TIMESTAMP '2024-01-31 01:02:03.5')
json | JSON_ARRAY(CAST(REPEAT('x', 114) AS BINARY))
"#;
const OF_MARIADB: &str = "uuid | '123e4567-e89b-12d3-a456-426655440000' | '00000001-0002-4003-8004-000000000005'
inet6 | '2001:db8::' | '::ffff:192.0.2.1'
inet4 | '192.0.2.0'";
const OF_MYSQL: &str = "vector(2) | STRING_TO_VECTOR('[1, 2]')";

#[test]
fn every_type_is_logged_as_it_is_copied_also_as_a_key() {
    on_both(|db| {
        for line in TYPES.lines().chain(db.pick(OF_MARIADB, OF_MYSQL).lines()) {
            println!("{line}");
            let (ty, values) = line.split_once(" | ").unwrap();
            let has_key = !["json", "blob", "text", "point", "vector"].iter().any(|it| ty.contains(it));
            db.run(&format!(
                "SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '-03:00'; DROP TABLE IF EXISTS t;
                 CREATE TABLE t (empty_one {ty} NULL, v {ty} {}, n int); INSERT INTO t (v) VALUES ({})",
                if has_key { "PRIMARY KEY" } else { "" },
                values.replace(" | ", "), (")
            ));
            let mut follower = Follower::new(db.settings().chunk_rows(1).snapshot_connections(1), &["t"], &[]);
            follower.catch_up(db);
            db.run(
                "SET GLOBAL binlog_row_metadata = DEFAULT; UPDATE t SET n = 1;
                 SET GLOBAL binlog_row_metadata = FULL; UPDATE t SET n = 2",
            );
            follower.catch_up(db);
            assert_eq!(follower.items.len(), 3 * values.split(" | ").count());
        }
    });
}

#[test]
fn hidden_and_unused_columns_are_passed_over() {
    on_both(|db| {
        let others = db.pick(
            "a varchar(255) CHARSET latin1 COMPRESSED DEFAULT 'a', b text COMPRESSED DEFAULT 'b', UNIQUE (j)",
            "INDEX ((id + 1)), INDEX ((CAST(j AS UNSIGNED ARRAY))), INDEX ((CAST(j AS CHAR(9) ARRAY)))",
        );
        db.run(&format!(
            "CREATE TABLE t (h int INVISIBLE, id int PRIMARY KEY, v int AS (id) VIRTUAL, j json,
             {others}, n enum('😀'))"
        ));
        let mut follower = db.follow(db.settings());
        follower.sees(db, "INSERT INTO t (id, j) VALUES (1, '[1]'); UPDATE t SET j = '[2, 3]', n = 1");
    });
}

#[test]
fn implicit_and_empty_values_are_logged_as_they_are_copied() {
    on_both(|db| {
        db.run(&format!(
            "{TABLE}; SET sql_mode = ''; ALTER TABLE t ADD j {} NOT NULL, ADD c char(4) DEFAULT 'a',
             ADD d double(9, 2) DEFAULT 1.1, ADD s set('', 'a', 'b'); UPDATE t SET s = 2 * id + 1",
            db.pick("text", "json")
        ));
        let mut follower = Follower::new(db.settings(), &["t"], &[]);
        follower.catch_up(db);
        follower.sees(db, "SET sql_mode = 'PAD_CHAR_TO_FULL_LENGTH'; UPDATE t SET n = 9");
    });
}

#[test]
fn a_question_mark_in_a_label_needs_no_metadata_if_it_can_stand_for_nothing_else() {
    on_both(|db| {
        db.run("CREATE TABLE t (id int PRIMARY KEY, n enum('y', '?') CHARSET utf8mb3)");
        db.follow(db.settings()).sees(db, "SET GLOBAL binlog_row_metadata = DEFAULT; INSERT INTO t VALUES (1, '?')");
    });
}
