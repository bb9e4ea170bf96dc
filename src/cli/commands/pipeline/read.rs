//! `pipeline state` and `pipeline subscribe`: output of any length, which ends when its reader goes away.

use super::Out;
use super::args::{StateArgs, SubscribeArgs};
use crate::cli::render::escape;
use crate::cli::render::pipe::output_closed;
use crate::client::RunningPipeline;
use crate::error::{Code, Error, Result};
use crate::stream::{Output, StateEntry};
use keystead_wire::msgpack_as_json;
use serde_json::{Value, json};
use std::io::ErrorKind;

/// Writes lines; returns false if the reader has closed the pipe.
fn write_lines(out: Out<'_>, lines: impl Iterator<Item = String>) -> Result<bool> {
    let text: String = lines.map(|line| line + "\n").collect();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Error::new(Code::Internal, format!("standard output: {error}")).remedy("")),
    }
}

pub(super) async fn state(pipeline: &RunningPipeline, args: &StateArgs, out: Out<'_>) -> Result<()> {
    let query = pipeline.state(&args.state);
    let line = |key: String, entry: &StateEntry| {
        let value = msgpack_as_json(&entry.value).ok_or_else(|| {
            Error::new(Code::ValueMismatch, format!("the state of the key {key:?} has no JSON form"))
                .remedy("read it as MessagePack, through gRPC")
        })?;
        Ok(match (args.connection.json, &args.key) {
            (true, _) => escape::json(&json!({ "key": key, "value": value }).to_string()),
            (false, Some(_)) => escape::json(&value.to_string()),
            (false, None) => format!("{}\t{}", escape::text(&key), escape::json(&value.to_string())),
        })
    };
    if let Some(key) = &args.key {
        let page = query.page_of(key).await?;
        let entry = page.entries.first().ok_or_else(|| {
            Error::new(Code::NoSuchKey, format!("the key {key:?} has no state in {}", args.state))
                .remedy("leave the key out to list the keys that have some")
        })?;
        return write_lines(out, [line(page.key_format.show(&entry.key), entry)?].into_iter()).map(drop);
    }
    let (mut cursor, mut left) = (None, args.limit.unwrap_or(u64::MAX));
    loop {
        let page = query.page(cursor, u32::try_from(left).unwrap_or(u32::MAX)).await?;
        let lines = page.entries.iter().map(|entry| line(page.key_format.show(&entry.key), entry));
        let is_read = write_lines(out, lines.collect::<Result<Vec<_>>>()?.into_iter())?;
        left = left.saturating_sub(page.entries.len() as u64);
        cursor = page.next;
        if !is_read || left == 0 || cursor.is_none() {
            return Ok(());
        }
    }
}

pub(super) async fn subscribe(pipeline: &RunningPipeline, args: &SubscribeArgs, out: Out<'_>) -> Result<()> {
    let json = args.connection.json;
    let mut subscriber = pipeline.subscribe::<Value>(&args.sink);
    if let Some(token) = &args.from {
        subscriber = subscriber.resume_from(token.parse()?);
    }
    let mut closed = std::pin::pin!(output_closed());
    let mut left = args.count.map_or(usize::MAX, |count| usize::try_from(count).unwrap_or(usize::MAX));
    while left > 0 {
        let outputs = tokio::select! {
            biased;
            () = &mut closed => None,
            outputs = subscriber.next_outputs(left) => outputs?,
        };
        let Some(outputs) = outputs else { break };
        left -= outputs.len();
        let token = args.tokens.then(|| subscriber.token().to_string());
        let token =
            token.map(|token| if json { json!({ "token": token }).to_string() } else { format!("token {token}") });
        if !write_lines(out, outputs.iter().map(|output| output_line(output, json)).chain(token))? {
            break;
        }
        if args.ack {
            subscriber.acknowledge().await?;
        }
    }
    Ok(())
}

/// The event's text is passed through, so that its fields keep their order and its numbers their digits.
fn output_line(output: &Output, json: bool) -> String {
    let event = escape::json(&String::from_utf8_lossy(&output.json));
    if !json {
        return event;
    }
    let Output { partition, position, time, .. } = output;
    format!(r#"{{"partition":{partition},"position":{position},"time_ms":{},"event":{event}}}"#, time.0)
}
