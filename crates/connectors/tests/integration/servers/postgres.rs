//! PostgreSQL: scans of a table that changes, competing writers, hostile names, TLS and credentials.

use crate::servers::{batch, block_on, closed_port, next, retried, server, take, unique};
use keystead_connectors::postgres::{FromPostgres, Postgres, PostgresTable, ToPostgres};
use keystead_stream::{ErrorKind, Next, Sink, Source, Timestamp};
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
