//! PostgreSQL: scans of a table that changes, competing writers, hostile names, TLS and credentials.

use crate::{FromPostgres, Postgres, PostgresTable, ToPostgres};
use keystead_connectors::Allowlist;
use keystead_connectors::testing::{batch, block_on, closed_port, next, retried, take, unique};
use keystead_stream::{ErrorKind, Next, Sink, Source, Timestamp};
use keystead_testkit::require_server as server;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Item {
    id: i64,
    #[serde(rename = "Na\"me); --")]
    name: Option<String>,
}

fn item(id: i64, name: &str) -> Item {
    Item { id, name: Some(name.to_owned()).filter(|name| !name.is_empty()) }
}

struct Table {
    url: String,
    name: String,
}

impl Table {
    fn new(name: &str, constraint: &str) -> Option<Table> {
        let table = Table { url: server("KEYSTEAD_TEST_POSTGRES")?, name: unique(name) };
        table.run(&format!(r#"CREATE TABLE @ (id int {constraint}, "Na""me); --" text)"#));
        Some(table)
    }

    /// Runs statements in which `@` stands for the table.
    fn run(&self, statements: &str) {
        block_on(async {
            let (client, connection) = tokio_postgres::connect(&self.url, tokio_postgres::NoTls).await.unwrap();
            tokio::spawn(connection);
            client.batch_execute(&statements.replace('@', &self.name)).await.unwrap();
        });
    }

    fn remote(&self) -> PostgresTable {
        PostgresTable::new(Postgres::new(&self.url).unwrap(), &self.name)
    }

    fn items(&self) -> Vec<Item> {
        let mut items = take(&mut *FromPostgres::new(self.remote()).open(0, None).unwrap(), usize::MAX).unwrap();
        items.sort();
        items
    }
}

fn timed(items: impl IntoIterator<Item = Item>) -> Vec<(Timestamp, Item)> {
    items.into_iter().map(|item| (Timestamp(0), item)).collect()
}

#[test]
fn a_replay_repeats_its_page_although_the_table_has_changed() {
    for constraint in ["PRIMARY KEY", ""] {
        let Some(table) = Table::new("scan", constraint) else { return };
        table.run("INSERT INTO @ SELECT n, repeat('x', 200) FROM generate_series(1, 12000) n");
        table.run("DELETE FROM @ WHERE id BETWEEN 1001 AND 11000");
        let source = FromPostgres::<Item>::new(table.remote());
        let mut reader = source.open(0, None).unwrap();
        take(&mut *reader, 10).unwrap();
        table.run("DELETE FROM @ WHERE id <= 20");
        let rest = take(&mut *source.open(0, Some(&reader.checkpoint().unwrap())).unwrap(), usize::MAX).unwrap();
        assert!(rest.iter().map(|item| item.id).eq((11..=1_000).chain(11_001..=12_000)), "{constraint}");
    }
}

#[test]
fn a_row_that_is_too_large_or_unfit_is_one_bad_item() {
    let Some(table) = Table::new("bad", "") else { return };
    table.run("INSERT INTO @ VALUES (1, repeat('x', 1000000)), (NULL, 'a'), (3, 'b')");
    let mut reader = FromPostgres::<Item>::new(table.remote()).open(0, None).unwrap();
    let mut seen = Vec::new();
    loop {
        match next(&mut *reader).unwrap() {
            Next::Bad { error, .. } => seen.push(Err(error.kind())),
            Next::Event(item) => seen.push(Ok(item.id)),
            Next::End => break,
            _ => {}
        }
    }
    assert_eq!(seen, [Err(ErrorKind::TooLarge), Err(ErrorKind::BadInput), Ok(3)]);
}

#[test]
fn a_batch_is_inserted_once_by_competing_and_outdated_writers() {
    let Some(table) = Table::new("once", "") else { return };
    let text = "'); DROP TABLE x; -- \\ \"é\n";
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let sink = ToPostgres::new(table.remote());
                for number in (0..20).chain([3]) {
                    retried(|| sink.publish(&batch(&table.name, number), timed([item(number as i64, text)])));
                }
            });
        }
    });
    assert_eq!(table.items(), Vec::from_iter((0..20).map(|id| item(id, text))));
}

#[test]
fn the_last_change_of_a_key_counts_and_a_refused_batch_leaves_nothing() {
    let Some(table) = Table::new("upsert", "PRIMARY KEY CONSTRAINT small CHECK (id < 9)") else { return };
    let sink = ToPostgres::new(table.remote()).key(["id"]).delete_if(|item: &Item| item.name.is_none());
    let publish = |number, items: &[Item]| sink.publish(&batch(&table.name, number), timed(items.to_vec()));
    publish(0, &[item(1, "a"), item(2, "b"), item(1, "c"), item(3, "d")]).unwrap();
    let second = [item(2, ""), item(3, ""), item(3, "e"), item(4, "f"), item(4, ""), item(9, "g")];
    let error = publish(1, &second).unwrap_err();
    assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("small"), "{error}");
    assert_eq!(table.items(), [item(1, "c"), item(2, "b"), item(3, "d")]);
    table.run("ALTER TABLE @ DROP CONSTRAINT small");
    publish(1, &second).unwrap();
    assert_eq!(table.items(), [item(1, "c"), item(3, "e"), item(9, "g")]);
}

#[test]
fn tls_works_and_each_mistake_is_named_without_the_password() {
    let Some(table) = Table::new("secure", "") else { return };
    let check =
        |url: &str, name: &str, column: &str| PostgresTable::new(Postgres::new(url)?, name).check(&[column.to_owned()]);
    let (url, authority) = (&table.url, server("KEYSTEAD_TEST_POSTGRES_CA").unwrap());
    for query in ["sslmode=disable", "sslmode=require", &format!("sslmode=verify-full&sslrootcert={authority}")] {
        check(&format!("jdbc:{url}?{query}"), &table.name, "ID").unwrap();
    }
    for (error, kind, said) in [
        (
            check(&format!("{url}?password=hunter2"), &table.name, "id"),
            ErrorKind::Fatal,
            "password authentication failed",
        ),
        (check(&format!("{url}?sslmode=verify-full"), &table.name, "id"), ErrorKind::Fatal, "certificate"),
        (check(url, "absent", "id"), ErrorKind::Fatal, "no table \"absent\""),
        (check(url, &table.name, "di"), ErrorKind::Fatal, "no column \"di\""),
        (check(&format!("postgresql://a:hunter2@{}/x", closed_port()), "t", "id"), ErrorKind::Unavailable, "refused"),
    ] {
        let error = error.unwrap_err();
        assert!(
            error.kind() == kind && error.cause().contains(said) && !error.to_string().contains("hunter2"),
            "{error}"
        );
    }
}

fn ids(source: &FromPostgres<Item>) -> keystead_stream::Result<Vec<i64>> {
    let (mut reader, mut ids) = (source.open(0, None)?, Vec::new());
    while let found @ [_, ..] = &take(&mut *reader, 70)?[..] {
        ids.extend(found.iter().map(|item| item.id));
        reader = source.open(0, Some(&reader.checkpoint()?))?;
    }
    ids.sort_unstable();
    Ok(ids)
}

#[test]
fn a_scan_has_the_rows_of_inheriting_tables_although_their_keys_repeat() {
    for constraint in ["PRIMARY KEY", ""] {
        let Some(table) = Table::new("family", constraint) else { return };
        table.run("CREATE TABLE @_a () INHERITS (@); CREATE TABLE @_b () INHERITS (@_a)");
        for member in ["@", "@_a", "@_b"] {
            table.run(&format!("INSERT INTO {member} SELECT generate_series(1, 150)"));
        }
        let expected = Vec::from_iter((1..=150).flat_map(|id| [id; 3]));
        assert_eq!(ids(&FromPostgres::new(table.remote())).unwrap(), expected, "{constraint}");
    }
}

#[test]
fn a_scan_loses_no_row_of_a_view_whose_declared_key_repeats_or_is_null() {
    let Some(table) = Table::new("viewed", "") else { return };
    table.run("INSERT INTO @ SELECT generate_series(1, 300); CREATE VIEW @_v AS SELECT *, id / 3 AS third, nullif(id, 7) AS gap, 1 AS one FROM @");
    let view = PostgresTable::new(Postgres::new(&table.url).unwrap(), format!("{}_v", table.name));
    let by = |key| ids(&FromPostgres::new(view.clone()).key([key]));
    assert_eq!(by("third").unwrap(), Vec::from_iter(1..=300));
    assert!(by("gap").unwrap_err().cause().contains("NULL in its key"));
    assert_eq!(by("one").unwrap(), Vec::from_iter(1..=300));
    table.run(r#"UPDATE @ SET "Na""me); --" = repeat('x', 4000)"#);
    assert!(by("one").unwrap_err().cause().contains("the same key"));
}

#[test]
fn a_lookup_neither_shortens_its_key_nor_hides_an_error_of_its_view() {
    let Some(table) = Table::new("looked", "") else { return };
    table.run("INSERT INTO @ VALUES (0, 'abc'), (1, 'xyz')");
    table.run(r#"CREATE VIEW @_v AS SELECT id, "Na""me); --"::varchar(3) AS code, 1 / id AS share FROM @"#);
    let view = PostgresTable::new(Postgres::new(&table.url).unwrap(), format!("{}_v", table.name));
    let lookup = |key: &str, values| view.lookup(&["share".to_owned()], &[key.to_owned()], values);
    assert_eq!(lookup("code", r#"["xyz"]"#).unwrap(), [r#"{"share":1}"#]);
    assert_eq!([lookup("code", r#"["xyz!"]"#), lookup("id", "[9999999999]")], [Ok(vec![]), Ok(vec![])]);
    let error = lookup("id", "[0]").unwrap_err();
    assert!(error.is_about_one_event() && error.cause().contains("division by zero"), "{error}");
}

/// A table whose names are unique too, and a sink that deletes the rows without a name.
fn seats() -> Option<(Table, ToPostgres<Item>)> {
    let table = Table::new("seats", "PRIMARY KEY")?;
    table.run(r#"ALTER TABLE @ ADD UNIQUE ("Na""me); --"); INSERT INTO @ VALUES (1, 'a'), (2, 'b')"#);
    let sink = ToPostgres::new(table.remote()).key(["id"]).delete_if(|item: &Item| item.name.is_none());
    Some((table, sink))
}

#[test]
fn changes_that_are_valid_in_their_order_pass_a_second_unique_index() {
    let Some((table, sink)) = seats() else { return };
    let publish = |number, items: &[Item]| sink.publish(&batch(&table.name, number), timed(items.to_vec())).unwrap();
    publish(0, &[item(1, "spare"), item(2, "a"), item(1, "b")]);
    assert_eq!(table.items(), [item(1, "b"), item(2, "a")]);
    publish(1, &[item(1, ""), item(0, "b")]);
    assert_eq!(table.items(), [item(0, "b"), item(2, "a")]);
    publish(2, &[item(0, ""), item(2, ""), item(0, "a"), item(2, "b")]);
    assert_eq!(table.items(), [item(0, "a"), item(2, "b")]);
}

#[test]
fn a_delete_needs_only_its_key_and_may_be_replaced_by_a_rule() {
    let Some(table) = Table::new("soft", "PRIMARY KEY") else { return };
    table.run(
        r#"INSERT INTO @ VALUES (1, 'a');
        CREATE RULE soft AS ON DELETE TO @ DO INSTEAD UPDATE @ SET "Na""me); --" = 'gone' WHERE id = old.id"#,
    );
    let sink = ToPostgres::new(table.remote()).key(["id"]).delete_if(|_: &Item| true);
    sink.publish(&batch(&table.name, 0), timed([item(1, "\0")])).unwrap();
    assert_eq!(table.items(), [item(1, "gone")]);
}

#[test]
fn partitions_that_wait_for_each_others_deletes_both_finish() {
    let Some((table, sink)) = seats() else { return };
    let publish = |partition, items: [Item; 2]| {
        sink.publish(&keystead_stream::BatchId { partition, ..batch(&table.name, 0) }, timed(items))
    };
    let first = [item(1, ""), item(3, "b")];
    assert_eq!(publish(0, first.clone()).unwrap_err().kind(), ErrorKind::Unavailable);
    publish(1, [item(2, ""), item(4, "a")]).unwrap();
    publish(0, first).unwrap();
    assert_eq!(table.items(), [item(3, "b"), item(4, "a")]);
}

#[test]
fn a_lasting_conflict_and_bad_values_are_named_and_the_rest_is_written() {
    let Some((table, sink)) = seats() else { return };
    let id = batch(&table.name, 0);
    let mut items = vec![item(3, "c"), item(1 << 40, "d"), item(4, "a"), item(5, "\0"), item(6, "e")];
    for expected in [&[(1, "22003"), (3, "22P05")][..], &[(1, "23505")]] {
        let attempts = std::iter::repeat_with(|| sink.publish(&id, timed(items.clone())).unwrap_err().kind());
        assert!(attempts.take(20).any(|kind| kind == ErrorKind::Fatal));
        let refused = sink.find_refused(&id, timed(items.clone())).unwrap();
        assert_eq!(refused.len(), expected.len());
        for ((at, error), (index, code)) in refused.iter().zip(expected).rev() {
            assert!(at == index && error.cause().contains(code), "{at}: {error}");
            items.remove(*at);
        }
    }
    sink.publish(&id, timed(items)).unwrap();
    assert_eq!(table.items(), [item(1, "a"), item(2, "b"), item(3, "c"), item(6, "e")]);
}

#[test]
fn a_user_with_only_a_grant_on_the_table_is_told_what_else_is_needed() {
    let Some(table) = Table::new("granted", "") else { return };
    table.run("CREATE SCHEMA @_s; CREATE TABLE @_s.t (LIKE @); CREATE ROLE @_r; GRANT @_r TO CURRENT_USER");
    table.run("GRANT USAGE ON SCHEMA @_s TO @_r; GRANT ALL ON @_s.t TO @_r");
    let url = format!("{0}?currentSchema={1}_s&options=-c%20role%3D{1}_r", table.url, table.name);
    let remote = PostgresTable::new(Postgres::new(&url).unwrap(), "t");
    let publish = |remote| ToPostgres::new(remote).publish(&batch(&table.name, 0), timed([item(1, "a")]));
    for error in [remote.check_writable().unwrap_err(), publish(remote.clone()).unwrap_err()] {
        assert!(error.remedy().contains("CREATE TABLE IF NOT EXISTS keystead_sink_positions"), "{error}");
    }
    remote.clone().at_least_once().check_writable().unwrap();
    publish(remote.clone().at_least_once()).unwrap();
    assert_eq!(ids(&FromPostgres::new(remote)).unwrap(), [1]);
    table.remote().check_writable().unwrap();
}

#[test]
fn every_server_of_a_postgres_url_is_checked() {
    let list = Allowlist::default().files([""; 0]).and_then(|it| it.urls(["postgresql://db/shop"])).expect("valid");
    let check = |url| Postgres::new(url).expect(url).check_allowed(&list);
    assert_eq!(check("jdbc:postgresql://ann:secret@db:5432/shop?sslmode=require"), Ok(()));
    for url in [
        "postgresql://db/other",
        "postgresql://db,other/shop",
        "postgresql://db/shop?host=other",
        "postgresql://db/shop?hostaddr=192.0.2.1",
        "postgresql://db/shop?dbname=other",
        "postgresql://%2Fsrv%2Fsockets/shop",
        "postgresql://db/shop?sslrootcert=/srv/key",
    ] {
        assert!(check(url).is_err(), "{url}");
    }
}
