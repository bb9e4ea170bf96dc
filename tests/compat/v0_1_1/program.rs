//! A program as a user of 889cc2e wrote it. Change it only in ways that commit would compile.

use crate::common::TIMEOUT;
use keystead::client::{Client, ConnectOptions};
use keystead::error::Code;
use keystead::stream::*;
use keystead::{Grid, GridBuilder};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    user: u64,
    cents: i64,
}

/// Emits a user's total whenever it is above the limit.
struct OverLimit {
    limit: i64,
    spent: ValueState<i64>,
}

impl KeyedProcess<u64, Order> for OverLimit {
    type Out = (u64, i64);

    fn on_event(&mut self, order: Order, cx: &mut Keyed<u64, (u64, i64)>) -> Result<()> {
        let spent = self.spent.get(cx)?.copied().unwrap_or(0) + order.cents;
        self.spent.set(cx, spent);
        if spent > self.limit {
            cx.emit((order.user, spent));
        }
        Ok(())
    }
}

fn alerts(p: &Pipeline, limit: i64) {
    p.push::<Order>("orders")
        .key_by(|order| order.user)
        .process("limits", move |state| OverLimit { limit, spent: state.value("spent") })
        .sink("alerts", Subscription::new());
}

async fn start(builder: GridBuilder) -> Grid {
    let grid = builder.name("n1").listen("127.0.0.1:0").memory().partitions(2).start().await.unwrap();
    grid.wait_ready(TIMEOUT).await.unwrap();
    grid
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelines_work_as_released() {
    let grid = start(Grid::builder().pipeline("alerts", alerts)).await;
    let running = grid.launch("alerts", &1000).await.unwrap();
    let mut pusher = running.pusher("orders", "till");
    for (user, cents) in [(1, 600), (2, 300), (1, 500)] {
        pusher.send(&Order { user, cents }).await.unwrap();
    }
    pusher.flush().await.unwrap();
    assert_eq!(running.subscribe::<(u64, i64)>("alerts").next().await.unwrap(), Some((1, 1100)));
    assert_eq!(running.state("limits/spent").get::<i64>(&1_u64).await.unwrap(), Some(1100));
    assert_eq!(running.pause().await.unwrap().state, PipelineState::Paused);
    running.cancel().await.unwrap();
    assert!(grid.client().await.unwrap().pipelines().list().await.unwrap().is_empty());
    grid.shutdown().await;
}

#[cfg(feature = "sql")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sql_sessions_work_as_released() {
    use keystead::grid::sql::{SqlType, Value};

    let twice = |values: &[Value]| Ok(values[0].as_int().map_or(Value::Null, |number| Value::Int(number * 2)));
    let grid = start(Grid::builder().sql_function("twice", &[SqlType::BigInt], SqlType::BigInt, twice)).await;
    let session = grid.client().await.unwrap().sql_session();
    let view = "CREATE TEMPORARY VIEW sales AS
        SELECT * FROM (VALUES ('mug', 2), ('tea', 1), ('mug', 3)) AS sales (item, pieces)";
    session.execute(view, &[]).await.unwrap();
    let query = "SELECT item, twice(CAST(SUM(pieces) AS BIGINT)) AS pieces FROM sales WHERE item = $1 GROUP BY item";
    let result = session.execute(query, &["mug".into()]).await.unwrap();
    assert_eq!(result.columns().iter().map(|column| column.name.as_str()).collect::<Vec<_>>(), ["item", "pieces"]);
    assert_eq!(result.collect::<(String, i64)>().await.unwrap(), [("mug".to_owned(), 10)]);
    assert!(grid.sql("SELECT * FROM sales").await.is_err(), "the view belongs to its session");
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_work_as_released() {
    let grid = start(Grid::builder()).await;
    grid.map::<str, i64>("stock").await.unwrap().put("mugs", &3).await.unwrap();
    let users = grid.client().await.unwrap().users();
    users.create("root", &["admin"], Some("the password of root")).await.unwrap();
    users.create("shop", &["read:map:stock"], None).await.unwrap();
    let token = users.create_token("shop", "web", None).await.unwrap();

    let connect = |options| Client::builder().options(options).connect(vec![grid.address().to_owned()]);
    let root = connect(ConnectOptions::new().password("root", "the password of root")).await.unwrap();
    assert_eq!(root.users().whoami().await.unwrap().user.as_deref(), Some("root"));
    let shop = connect(ConnectOptions::new().token(token.secret)).await.unwrap();
    assert!(shop.get("stock", "mugs").await.unwrap().is_some());
    assert_eq!(shop.delete("stock", "mugs").await.unwrap_err().code, Code::Unauthorized);
    grid.shutdown().await;
}
