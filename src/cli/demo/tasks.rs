//! `demo --tasks`: sends each event to the task `rolling-total` and collects the results.
//!
//! Events are pipelined in order on one session, so each customer's events take effect in order even if a peer fails.
//! The number in flight is bounded. Without a rate, sending pauses until the joining peer leads its share, because the
//! input would otherwise end first; the figures report the pause separately.

use super::drive::{Drive, Outcome, PAUSE_PERCENT, Pause, Run, RunResult};
use super::event::{BUCKET_SECONDS, BUCKETS, Event};
use super::progress::Progress;
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::compute::builtin::rolling_total;
use crate::error::{Error, Result};
use crate::types::{KeyCodec, NodeId, TaskPayload, ValueCodec};
use futures::{StreamExt, stream};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, watch};

/// The map that holds the sub-windows.
const MAP: &str = "rolling-totals";
/// Maximum events in flight with a rate: enough to keep sending through a failover.
pub(super) const WINDOW_PACED: usize = 4096;
/// Maximum events in flight without a rate.
const WINDOW_UNPACED: usize = 1024;
/// Enough keys to reach every peer.
const KEYS_EVERYWHERE: usize = 256;
/// Maximum final queries in flight.
const FINAL_QUERIES_IN_FLIGHT: usize = 256;

/// Sends all events, then the final queries.
///
/// # Errors
/// If the kill or the join fails, or an event cannot be encoded. A failed event is reported in its [`Outcome`].
pub(super) async fn run(run: Run<'_>, queries: &[Event]) -> Result<RunResult> {
    create_map(run.client).await?;
    let began = Instant::now();
    let (sent, watch_sent) = watch::channel(0);
    let (joined, joins) = watch::channel(None);
    let (answers, answered) = mpsc::unbounded_channel();
    let (pause, outcomes, faults) = tokio::join!(
        send(run, began, answers, sent, joins),
        collect(answered, run.events.len()),
        run.kill_and_join(began, watch_sent, joined),
    );
    let (pause, (kill, joiner)) = (pause?, faults?);
    let stored = run_final_queries(run.client, queries).await?;
    let names = run.client.members().await?.into_iter().map(|member| (member.id.0, member.name)).collect();
    Ok(RunResult { drive: Drive { outcomes, kill, joiner, pause }, stored, repeated: 0, stage_reads: 0, names })
}

/// Creates the map and waits until all leaders know it. A read waits for the map to become known on its leader, whereas
/// a task does not.
async fn create_map(client: &Client) -> Result<()> {
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Msgpack, 1).await?;
    let keys: Vec<String> = (0..KEYS_EVERYWHERE).map(|number| number.to_string()).collect();
    client.get_many(MAP, &keys).await.map(|_| ())
}

async fn run_final_queries(client: &Client, queries: &[Event]) -> Result<Vec<Option<i64>>> {
    let mut calls = Vec::with_capacity(queries.len());
    for query in queries {
        calls.push(run_task(client.clone(), query.customer.clone(), payload(query)?));
    }
    Ok(stream::iter(calls)
        .buffered(FINAL_QUERIES_IN_FLIGHT)
        .map(|answer| answer.ok().map(|(total, _)| total))
        .collect()
        .await)
}

/// The task's payload for an event.
///
/// # Errors
/// `Internal` when it cannot be encoded.
fn payload(event: &Event) -> Result<TaskPayload> {
    let input = rolling_total::Input {
        map: MAP.to_owned(),
        time_s: event.time_s,
        amount: event.pence,
        bucket_s: BUCKET_SECONDS,
        buckets: BUCKETS,
    };
    let data = rmp_serde::to_vec_named(&input).map_err(|error| Error::internal(error.to_string()))?;
    Ok(TaskPayload { codec: ValueCodec::Msgpack, data: data.into() })
}

/// Runs the task. Returns the total and the peer that computed it.
async fn run_task(client: Client, customer: String, payload: TaskPayload) -> Result<(i64, NodeId)> {
    let answer = client.task(rolling_total::NAME, customer, payload).await?;
    let output: rolling_total::Output = crate::types::msgpack::from_slice(&answer.payload.data)
        .map_err(|error| Error::internal(format!("could not decode the task's result: {error}")))?;
    Ok((output.total, answer.served.node))
}

type Answers = mpsc::UnboundedSender<(usize, Outcome)>;

async fn send(
    run: Run<'_>,
    began: Instant,
    answers: Answers,
    sent: watch::Sender<usize>,
    mut joins: watch::Receiver<Option<String>>,
) -> Result<Pause> {
    let Run { client, events, rate, .. } = run;
    let mut pause = Pause::default();
    let permits = Arc::new(Semaphore::new(if rate == 0 { WINDOW_UNPACED } else { WINDOW_PACED }));
    for (at, event) in events.iter().enumerate() {
        if rate > 0 {
            wait_until(began + due(at, rate)).await;
        } else if at == events.len() * PAUSE_PERCENT / 100 {
            pause = run.pause(began, &mut joins).await;
        }
        let permit = permits.clone().acquire_owned().await.map_err(|error| Error::internal(error.to_string()))?;
        let call = run_task(client.clone(), event.customer.clone(), payload(event)?);
        // The client enqueues a call when it is first polled, so poll it here to preserve the order, and spawn only the
        // wait. The poll is never deferred: tokio's budget is disabled, and the client always has a free permit (see
        // WINDOW_PACED).
        let mut call = Box::pin(tokio::task::unconstrained(call));
        let sent_at = began.elapsed();
        let early = poll_once(call.as_mut()).await;
        let answers = answers.clone();
        clock::spawn(async move {
            let answer = match early {
                Poll::Ready(answer) => answer,
                Poll::Pending => call.await,
            };
            let by = answer.as_ref().ok().map(|(_, by)| by.0);
            let total = answer.map(|(total, _)| total);
            // The collector outlives the senders unless the demo was aborted.
            drop(answers.send((at, Outcome { sent: sent_at, answered: began.elapsed(), total, by })));
            drop(permit);
        });
        sent.send_replace(at + 1);
    }
    Ok(pause)
}

/// When an event is due after the first.
fn due(at: usize, rate: u64) -> Duration {
    Duration::from_nanos((at as u128 * 1_000_000_000 / u128::from(rate.max(1))) as u64)
}

async fn wait_until(at: Instant) {
    if at > Instant::now() {
        clock::sleep_until(at).await;
    }
}

async fn poll_once<F: Future>(mut future: Pin<&mut F>) -> Poll<F::Output> {
    std::future::poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await
}

async fn collect(mut answered: mpsc::UnboundedReceiver<(usize, Outcome)>, count: usize) -> Vec<Option<Outcome>> {
    let mut outcomes = vec![None; count];
    let mut progress = Progress::new(count);
    let mut done = 0;
    while let Some((at, outcome)) = answered.recv().await {
        done += 1;
        progress.show(done, outcome.answered);
        outcomes[at] = Some(outcome);
    }
    progress.finish();
    outcomes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_due_at_the_rate() {
        assert_eq!(due(0, 2000), Duration::ZERO);
        assert_eq!(due(1, 2000), Duration::from_micros(500));
        assert_eq!(due(50_000, 2000), Duration::from_secs(25));
    }

    #[test]
    fn the_payload_is_what_the_task_takes() {
        let event = Event { row: 1, customer: "7".to_owned(), time_s: 12, pence: -3 };
        let payload = payload(&event).expect("encodes");
        let input: rolling_total::Input = rmp_serde::from_slice(&payload.data).expect("decodes");
        assert_eq!((input.time_s, input.amount, input.bucket_s, input.buckets), (12, -3, 3600, 168));
    }
}
