//! A program as a user of the released commit wrote it. Change it only in ways that commit would compile.

use crate::common::TIMEOUT;
use futures::TryStreamExt;
use keystead::Grid;
use keystead::client::{Client, ClientConfig, Msgpack, TypedOptions};
use keystead::compute::{JobContext, PartitionContext, TaskContext, TaskError, word_count};
use keystead::error::{Code, Retry};
use keystead::types::{KeyCodec, Value, ValueCodec};
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    item: String,
    pieces: u32,
}

fn withdraw(context: &mut TaskContext<'_>, amount: i64) -> Result<i64, TaskError> {
    let balance: i64 = context.get("balances", b"anna")?.unwrap_or(0);
    if balance < amount {
        return Err(TaskError::new("too-little", format!("only {balance} is left")));
    }
    context.put("balances", b"anna", &(balance - amount))?;
    Ok(balance - amount)
}

fn double(_: &mut PartitionContext<'_, '_>, number: u32) -> Result<u32, TaskError> {
    Ok(2 * number)
}

async fn greet(job: JobContext, name: String) -> Result<String, TaskError> {
    job.progress(1.0, "done".to_owned());
    Ok(format!("hello {name}"))
}

async fn start() -> Grid {
    let builder = Grid::builder().name("n1").listen("127.0.0.1:0").memory().partitions(2);
    let builder = builder.task("withdraw", withdraw).partition_task("double", double).job("greet", greet);
    let grid = builder.start().await.unwrap();
    grid.wait_ready(TIMEOUT).await.unwrap();
    grid
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maps_and_clients_work_as_released() {
    let grid = start().await;
    let mug = Order { item: "mug".to_owned(), pieces: 3 };
    let options = TypedOptions { schema: 2, accepts_up_to: None, map: None };
    let orders = grid.map_with::<i64, Order, Msgpack>("orders", options).await.unwrap();
    orders.put(&42, &mug).await.unwrap();
    assert!(!orders.put_if_absent(&42, &mug).await.unwrap());
    orders.update(&42, |order| order.map(|order| Order { pieces: order.pieces + 1, ..order })).await.unwrap();
    let all: Vec<(i64, Order)> = orders.scan().try_collect().await.unwrap();
    assert_eq!(all, [(42, Order { pieces: 4, ..mug })]);
    assert!(orders.delete(&42).await.unwrap());

    let client = Client::connect(vec![grid.address().to_owned()], ClientConfig::default()).await.unwrap();
    client.create_map("notes", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.unwrap();
    client.put("notes", "a", Value::utf8("one")).await.unwrap();
    assert_eq!(client.get("notes", "a").await.unwrap().unwrap().value, Value::utf8("one"));
    let error = client.get("missing", "a").await.unwrap_err();
    assert_eq!((error.code, error.code.retry()), (Code::NoSuchMap, Retry::Never));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_work_as_released() {
    let grid = start().await;
    grid.map::<str, i64>("balances").await.unwrap().put("anna", &10).await.unwrap();
    assert_eq!(grid.submit::<i64, i64>("withdraw", "anna", &3).await.unwrap(), 7);
    assert_eq!(grid.submit::<i64, i64>("withdraw", "anna", &8).await.unwrap_err().code, Code::TaskFailed);

    let doubled = grid.broadcast::<u32, u32>("double", &4).await.unwrap();
    assert_eq!(doubled.iter().map(|(_, number)| *number).collect::<Vec<_>>(), [8, 8]);
    let greeting: String = grid.run_job("greet", "anna", &"Anna".to_owned(), TIMEOUT).await.unwrap();
    assert_eq!(greeting, "hello Anna");

    grid.map::<i64, String>("lines").await.unwrap().put(&1, &"to be or not to be".to_owned()).await.unwrap();
    let input = word_count::Input { map: "lines".to_owned(), top: 1, into: None };
    let counted: word_count::Output = grid.scatter(word_count::NAME, &input).await.unwrap();
    assert_eq!((counted.words, counted.distinct), (6, 4));
    grid.shutdown().await;
}
