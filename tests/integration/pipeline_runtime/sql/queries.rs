//! Batch queries over maps, pipeline state and system tables.

use super::{numbers, one_peer, refusal, rows, run, sorted, text};
use crate::common::until;
use crate::pipeline_runtime::peers::Peers;
use keystead::client::{Json, TypedOptions};
use keystead::stream::count;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    item: String,
    pieces: i64,
    price: Option<f64>,
}

fn order(id: i64) -> Order {
    Order { item: format!("item-{}", id % 5), pieces: id % 11 - 3, price: (id % 4 > 0).then_some(id as f64 / 4.0) }
}

#[tokio::test(flavor = "multi_thread")]
async fn maps_are_tables_on_three_peers_and_through_a_failover() {
    let mut peers = Peers::start(3, |builder| builder).await;
    let client = peers.client().await;
    let packed = peers.grid(0).map::<i64, Order>("packed").await.expect("a map");
    let plain = peers.grid(0).map_with::<str, Order, Json>("plain", TypedOptions::default()).await.expect("a map");
    let put = async |id: i64| {
        packed.put(&id, &order(id)).await.expect("written");
        plain.put(&format!("k{id}"), &order(id)).await.expect("written");
    };
    futures::future::join_all((0..200).map(put)).await;

    for map in ["packed", "maps.plain"] {
        let query = format!(
            "SELECT item, COUNT(*), COUNT(price), SUM(pieces), AVG(pieces), AVG(price), MIN(price), MAX(pieces * 2),
                   AVG(CAST(price AS DECIMAL(8, 2))) FROM {map} WHERE pieces <> 0 GROUP BY item"
        );
        // DISTINCT keeps all aggregates on the coordinating peer.
        let central = format!("{query} HAVING COUNT(DISTINCT pieces) + COUNT(DISTINCT price) > 0");
        assert!(text(&client, &format!("EXPLAIN {query}")).await.contains("filters there, aggregates there"));
        assert!(!text(&client, &format!("EXPLAIN {central}")).await.contains("aggregates there"));
        type Line = (String, i64, i64, i64, i64, f64, f64, i64, String);
        let split: Vec<Line> = rows(&client, &format!("{query} ORDER BY item")).await;
        assert_eq!(split, rows::<Line>(&client, &format!("{central} ORDER BY item")).await);
        let first: Vec<Order> = (0..200).step_by(5).map(order).filter(|order| order.pieces != 0).collect();
        assert_eq!(
            (split.len(), split[0].1, split[0].3),
            (5, first.len() as i64, first.iter().map(|order| order.pieces).sum())
        );
    }
    let nothing = "SELECT COUNT(*), SUM(pieces), MAX(item) FROM packed WHERE pieces > 99";
    assert_eq!(rows::<(i64, Option<i64>, Option<String>)>(&client, nothing).await, [(0, None, None)]);

    let by_key = "SELECT item, pieces, price FROM packed WHERE __key IN (7, 9, 1000) AND pieces < 5";
    assert!(text(&client, &format!("EXPLAIN {by_key}")).await.contains("reads 3 keys"));
    assert_eq!(rows::<Order>(&client, by_key).await, [order(7)]);
    assert!(refusal(&client, "SELECT * FROM pakced").await.contains("packed"));
    let members = "SELECT m.name, COUNT(*) > 0 FROM system.members m JOIN system.partitions p ON p.under_replicated >= 0 GROUP BY m.name";
    assert_eq!(
        sorted::<(String, bool)>(&client, members).await,
        ["n1", "n2", "n3"].map(|name| (name.to_owned(), true))
    );

    drop((packed, plain));
    peers.kill(2);
    let join =
        "SELECT COUNT(*) FROM packed a JOIN plain b ON b.__key = 'k' || CAST(a.__key AS STRING) AND a.item = b.item";
    assert_eq!(rows::<(i64,)>(&client, join).await, [(200,)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declared_table_gives_types_and_a_misfit_names_its_entry() {
    let (grid, client) = one_peer(|builder| builder).await;
    let table = "CREATE TABLE stock (item STRING PRIMARY KEY NOT ENFORCED, pieces TINYINT, dozens AS pieces / 12)
        WITH ('connector' = 'keystead'); SELECT COUNT(*) FROM stock";
    assert_eq!(rows::<(i64,)>(&client, table).await, [(0,)]);
    let insert = "INSERT INTO stock VALUES ('mug', CAST(120 AS TINYINT)), ('pen', CAST(30 AS TINYINT));
        CREATE VIEW plenty AS SELECT item, dozens FROM stock WHERE dozens > 5; SELECT * FROM plenty";
    assert_eq!(rows::<(String, i32)>(&client, insert).await, [("mug".to_owned(), 10)]);
    assert!(refusal(&client, "SELECT SUM(pieces) FROM stock").await.contains("overflow"));
    let map = grid.map_with::<str, serde_json::Value, Json>("stock", TypedOptions::default()).await.expect("opens");
    map.put("odd", &json!({ "pieces": "many" })).await.expect("written");
    let said = refusal(&client, "SELECT * FROM stock").await;
    assert!(said.contains("odd") && said.contains("pieces"), "{said}");
    assert_eq!(rows::<(i8,)>(&client, "SELECT pieces FROM stock WHERE item = 'pen'").await, [(30,)], "no scan");
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pipeline_state_is_a_table() {
    let (grid, client) = one_peer(|builder| {
        builder.pipeline("visits", |p, (): ()| {
            p.push::<String>("pages").key_by(String::clone).aggregate("seen", count());
        })
    })
    .await;
    let mut pusher = grid.launch("visits", &()).await.expect("launches").pusher("pages", "test");
    for page in ["home", "cart", "home"] {
        pusher.send(&page).await.expect("taken");
    }
    pusher.flush().await.expect("committed");
    let total = "SELECT SUM(CAST(__value AS INT)) FROM state.visits.seen";
    until("the events are counted", async || rows::<(Option<i32>,)>(&client, total).await == [(Some(3),)]).await;
    assert_eq!(rows::<(i64,)>(&client, "SELECT __value FROM state.visits.seen WHERE __key = 'home'").await, [(2,)]);
    assert_eq!(text(&client, "SELECT kind || ' ' || state FROM system.pipelines").await, "visits running\n");
    assert!(refusal(&client, "SELECT * FROM state.visits.other").await.contains("use one of: seen/"));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sorts_and_joins_larger_than_the_memory_limit_spill() {
    const SIDE: u32 = 250;
    const ROWS: u32 = SIDE * SIDE;
    let (grid, client) = one_peer(|builder| builder.sql_memory_limit(16 << 20)).await;
    run(
        &client,
        &(numbers(SIDE) + "SET 'table.dml-sync' = 'true'; CREATE MATERIALIZED VIEW ids AS SELECT id FROM numbers"),
    )
    .await;
    // 25 MB of rows.
    let wide = format!(
        "(SELECT id, LPAD(CAST(id AS STRING), 400, '0') AS padded FROM (SELECT (x.id - 1) * {SIDE} + y.id AS id FROM ids x, ids y))"
    );
    let sort = format!("SELECT id FROM {wide} ORDER BY padded DESC");
    assert!(rows::<(u32,)>(&client, &sort).await.into_iter().eq((1..=ROWS).rev().map(|id| (id,))));
    let join = format!("SELECT COUNT(*) FROM {wide} a JOIN {wide} b ON a.padded = b.padded");
    assert_eq!(rows::<(u32,)>(&client, &join).await, [(ROWS,)]);
    grid.shutdown().await;
}

#[tokio::test]
async fn nested_selects_that_are_written_alike_all_count_and_a_hint_is_not_ignored() {
    let (_grid, client) = one_peer(|builder| builder).await;
    let table = "CREATE TABLE m (a BIGINT PRIMARY KEY NOT ENFORCED, b BIGINT) WITH ('connector' = 'keystead')";
    run(&client, &format!("SET 'table.dml-sync' = 'true'; {table}; INSERT INTO m VALUES (1, 10)")).await;
    for (list, expected) in
        [("a + 1 AS a, b", (5, 10)), ("b AS a, a AS b", (1, 10)), ("a * 2 AS a, a + b AS b", (16, 25))]
    {
        let query = (0..4).fold("m".to_owned(), |from, _| format!("(SELECT {list} FROM {from})"));
        assert_eq!(rows::<(i64, i64)>(&client, &format!("SELECT * FROM {query}")).await, [expected], "{list}");
    }
    assert_eq!(rows::<(i64,)>(&client, "SELECT a FROM m /*+ OPTIONS('map' = 'm') */").await, [(1,)]);
    for table in ["m", "public.m"] {
        let said = refusal(&client, &format!("SELECT a FROM {table} /*+ OPTIONS('map' = 'other') */")).await;
        assert!(said.contains("option 'map'"), "{said}");
    }
}

#[tokio::test]
async fn a_window_name_that_is_not_defined_is_refused() {
    let (_grid, client) = one_peer(|builder| builder).await;
    run(&client, "CREATE TABLE t (k INT PRIMARY KEY, n INT); CREATE TABLE u (k INT PRIMARY KEY, s BIGINT)").await;
    let select = "SELECT k, SUM(n) OVER (w ORDER BY k) AS s FROM t";
    let misspelt = format!("{select} WINDOW v AS (PARTITION BY n)");
    run(&client, "CREATE VIEW present AS SELECT k FROM t").await;
    for (statement, is_refused) in [
        (format!("{select} WINDOW w AS (PARTITION BY n)"), false),
        (format!("{select} WINDOW v AS (PARTITION BY n), W AS (v)"), false),
        (select.to_owned(), true),
        (misspelt.clone(), true),
        ("SELECT SUM(n) OVER v FROM t WINDOW v AS (w ORDER BY k)".to_owned(), true),
        (format!("SELECT SUM(s) OVER (w) FROM ({select}) WINDOW w AS (ORDER BY k)"), true),
        (format!("INSERT INTO u {misspelt}"), true),
        (format!("CREATE TABLE copied AS {misspelt}"), true),
        (format!("CREATE VIEW plain AS {misspelt}"), true),
        (format!("ALTER VIEW present AS {misspelt}"), true),
        (format!("CREATE MATERIALIZED VIEW kept AS {misspelt}"), true),
    ] {
        match client.sql(&statement).await {
            Ok(_) => assert!(!is_refused, "{statement}"),
            Err(error) => assert!(is_refused && error.to_string().contains("no window `w`"), "{statement}: {error}"),
        }
    }
}
