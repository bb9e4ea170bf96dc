//! A slow task delays only its own slot.

use crate::common::{TIMEOUT, until};
use futures::future::join_all;
use keystead::{Grid, TaskContext, TaskError};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, RwLock};

#[tokio::test]
async fn other_slots_go_on_beside_more_slow_tasks_than_threads() {
    let (gate, calls) = (Arc::new(RwLock::new(())), Arc::new(AtomicUsize::new(0)));
    let (passed, counted) = (gate.clone(), calls.clone());
    let add = move |context: &mut TaskContext<'_>, (key, is_slow): (String, bool)| -> Result<i64, TaskError> {
        let count = context.update("counts", key.as_bytes(), |count: Option<i64>| Some(count.unwrap_or(0) + 1))?;
        if is_slow {
            counted.fetch_add(1, SeqCst);
            drop(passed.read());
        }
        Ok(count.unwrap_or(0))
    };
    let grid = Grid::builder().listen("127.0.0.1:0").memory().partitions(1).task("add", add).start().await.unwrap();
    grid.wait_ready(TIMEOUT).await.unwrap();
    let counts = grid.map::<str, i64>("counts").await.unwrap();
    let add = async |key: &str, is_slow| grid.submit::<_, i64>("add", key, &(key, is_slow)).await.unwrap();

    let closed = gate.write().unwrap();
    let slow = join_all(["a", "b", "c", "d"].map(|key| add(key, true)));
    let others = async {
        until("four slow tasks", async || calls.load(SeqCst) == 4).await;
        let meanwhile = async {
            counts.put("e", &5).await.unwrap();
            assert_eq!((add("e", false).await, counts.get("e").await.unwrap()), (6, Some(6)));
            drop(closed);
        };
        futures::join!(add("a", false), meanwhile).0
    };
    assert_eq!(futures::join!(slow, others), (vec![1; 4], 2), "a task in a slow one's slot runs after it");
    assert_eq!(calls.load(SeqCst), 4, "no slow task has run twice");
}
