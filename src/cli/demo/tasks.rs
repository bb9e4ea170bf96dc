//! `demo --tasks`: sends each event to the task `rolling-total` and takes its answer.
//!
//! Events are sent in order and in one session, without waiting for each other's answers, so each
//! customer's events take effect in their order whatever happens to a peer. A bounded number of
//! them is unanswered at once. Without a rate the sending pauses until the joined peer leads its
//! part, since the events would else be over before; the pause is told apart in the figures.

use super::drive::{Drive, Outcome, PAUSE_PERCENT, Pause, Ran, Run};
use super::event::{BUCKET_SECONDS, BUCKETS, Event};
use super::progress::Progress;
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::compute::rolling_total;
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
/// Unanswered events when the rate is given: enough for a failover to pass without a pause.
pub(super) const WINDOW_PACED: usize = 4096;
/// Unanswered events when there is no rate.
const WINDOW_UNPACED: usize = 1024;
/// Keys enough for some to lie with each peer.
const KEYS_EVERYWHERE: usize = 256;
/// Final questions in flight.
const FINAL_AT_ONCE: usize = 256;

/// Sends all events, then the final questions.
///
/// # Errors
/// When the kill or the join fails, or an event cannot be encoded. An event that fails is an [`Outcome`].
pub(super) async fn run(run: Run<'_>, questions: &[Event]) -> Result<Ran> {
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
    let stored = ask_finally(run.client, questions).await?;
    let names = run.client.members().await?.into_iter().map(|member| (member.id.0, member.name)).collect();
    Ok(Ran { drive: Drive { outcomes, kill, joiner, pause }, stored, repeated: 0, stage_reads: 0, names })
}

/// Creates the map and waits until those who lead have heard of it: unlike a task, a read of a map
/// waits for it there.
async fn create_map(client: &Client) -> Result<()> {
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Msgpack, 1).await?;
    let keys: Vec<String> = (0..KEYS_EVERYWHERE).map(|number| number.to_string()).collect();
    client.get_many(MAP, &keys).await.map(|_| ())
}

async fn ask_finally(client: &Client, questions: &[Event]) -> Result<Vec<Option<i64>>> {
    let mut calls = Vec::with_capacity(questions.len());
    for question in questions {
        calls.push(ask(client.clone(), question.customer.clone(), payload(question)?));
    }
    Ok(stream::iter(calls).buffered(FINAL_AT_ONCE).map(|answer| answer.ok().map(|(total, _)| total)).collect().await)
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

/// Asks the task and reads its answer: the total, and who answered.
async fn ask(client: Client, customer: String, payload: TaskPayload) -> Result<(i64, NodeId)> {
    let answer = client.task(rolling_total::NAME, customer, payload).await?;
    let output: rolling_total::Output = crate::types::msgpack::from_slice(&answer.payload.data)
        .map_err(|error| Error::internal(format!("an unreadable answer: {error}")))?;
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
    let places = Arc::new(Semaphore::new(if rate == 0 { WINDOW_UNPACED } else { WINDOW_PACED }));
    for (at, event) in events.iter().enumerate() {
        if rate > 0 {
            wait_until(began + due(at, rate)).await;
        } else if at == events.len() * PAUSE_PERCENT / 100 {
            pause = run.pause(began, &mut joins).await;
        }
        let place = places.clone().acquire_owned().await.map_err(|error| Error::internal(error.to_string()))?;
        let call = ask(client.clone(), event.customer.clone(), payload(event)?);
        // The client takes a call in when it is first polled: that happens here, in order. Only
        // the waiting is left to a task of its own. Without tokio's budget the poll is never
        // put off; a place among the client's outstanding calls is free (see WINDOW_PACED).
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
            // The collector ends last; if it is gone the demo has been given up.
            drop(answers.send((at, Outcome { sent: sent_at, answered: began.elapsed(), total, by })));
            drop(place);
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
