//! On one complete peer: its disk fills while a job is queued, so every start of the job is refused at once.
//!
//! Must hold: the peer pauses between its tries, and runs the job when there is room. Without the pause simulated time
//! stands still, and the seed is reported as hung.

use super::peers::{MAP, NOTHING, direct_on};
use super::splits::settled;
use crate::checks::Violation;
use keystead::clock::sleep;
use keystead::error::Error;
use keystead::types::{JobId, JobState, JobStep, KeyCodec, Op, TaskPayload, Value, ValueCodec, slot_of};
use keystead_base::types::Command;
use std::time::Duration;

const TIME: Duration = Duration::from_secs(30);

pub(super) fn queued_job(seed: u64) -> Vec<Violation> {
    direct_on(1, seed, async |peers| {
        let (client, text) = (peers.connect(&[0]).await, |error: Error| error.to_string());
        while client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Bytes, 0).await.is_err()
            || client.set_partitions(2).await.is_err()
        {
            sleep(Duration::from_millis(100)).await;
        }
        settled(&client).await;
        let (node, disk) = (peers.node(0).ok_or("the peer does not run")?, peers.machines[0].disk());
        // Sent to the router, so that the job waits for the next poll.
        let (id, payload) =
            (JobId::new(slot_of(b"b"), 1), TaskPayload { codec: ValueCodec::Json, data: "null".into() });
        let step = JobStep::Start { name: NOTHING.into(), key: "b".into(), payload, time_ms: TIME.as_millis() as u64 };
        node.router.execute(Command::new(Op::Job { slot: id.slot(), id, step }, TIME), 0).await.map_err(text)?;
        disk.set_capacity(Some(disk.used()));
        // This key is in the other partition, so the job's partition goes on serving.
        let put = client.put(MAP, "a", Value::bytes(vec![7; 500 << 10])).await;
        if put.is_ok() {
            return Err("the disk was to be full".to_owned());
        }
        sleep(Duration::from_secs(2)).await;
        crate::event!("director", "the job is {:?}", client.job(id).await.map(|job| job.state));
        disk.set_capacity(None);
        match client.wait_job(id, TIME, |_| ()).await.map_err(text)?.state {
            JobState::Done => Ok(()),
            other => Err(format!("the job has ended as {other:?}")),
        }
    })
}
