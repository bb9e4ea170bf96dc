//! Fetches the messages of a committed round again.

use super::client::{Consumer, Polled, TIMEOUT};
use super::continuity::{Survey, out_of_range};
use super::message::Buffer;
use super::position::Position;
use keystead_stream::{Error, ErrorKind, Result};
use rdkafka::Message;
use rdkafka::consumer::Consumer as _;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use std::time::Duration;

const POLL: Duration = Duration::from_millis(100);

/// The messages of each partition. They are fewer than its count only where a gap is allowed.
pub(super) fn reload(survey: &Survey<'_>, positions: &mut [Position], with_headers: bool) -> Result<Vec<Buffer>> {
    let mut ranges = survey.ranges(positions)?;
    let mut starts = Vec::new();
    for (position, range) in positions.iter().zip(&mut ranges) {
        range.take_if(|_| survey.consumer.finds_replaced(position) || position.skipped.is_some());
        let usable =
            range.as_ref().filter(|it| position.count > 0 && it.start < position.end && position.end <= it.end);
        starts.push(usable.map(|range| range.start.max(position.offset)));
    }
    let buffers = fetch(&survey.consumer, positions, &starts, with_headers)?;
    for ((position, range), buffer) in positions.iter_mut().zip(ranges).zip(&buffers) {
        let Position { offset, end, .. } = *position;
        match range {
            _ if buffer.messages.len() == position.count => {}
            None => survey.skip_round(position)?,
            Some(range) if offset < range.start || end > range.end => {
                survey.allow_gap(out_of_range(position, offset, &range))?;
            }
            Some(_) => survey.allow_gap(format!(
                "messages between the offsets {offset} and {end} of {position} were compacted away while being read"
            ))?,
        }
    }
    Ok(buffers)
}

fn fetch(
    consumer: &Consumer,
    positions: &[Position],
    starts: &[Option<i64>],
    with_headers: bool,
) -> Result<Vec<Buffer>> {
    let wanted = || positions.iter().zip(starts).filter_map(|(position, start)| Some((position, (*start)?)));
    consumer.fetch(wanted())?;
    let changed = || Error::new(ErrorKind::Unavailable, "a Kafka topic has changed while it was read again");
    let mut buffers: Vec<Buffer> = positions.iter().map(|_| Buffer::default()).collect();
    let mut missing: Vec<bool> = starts.iter().map(Option::is_some).collect();
    let (mut silence, mut lane) = (Duration::ZERO, 0);
    while missing[lane] || missing.contains(&true) {
        match consumer.next(POLL, positions, &mut lane)? {
            Polled::Message(message) if missing[lane] => {
                let (position, buffer) = (&positions[lane], &mut buffers[lane]);
                if message.offset() < position.end {
                    buffer.push(&message, with_headers);
                }
                if message.offset() >= position.end || buffer.messages.len() == position.count {
                    missing[lane] = false;
                    consumer.stop_fetching(position);
                }
                silence = Duration::ZERO;
            }
            Polled::Message(_) => {}
            Polled::OutOfRange => return Err(changed()),
            Polled::Nothing if silence > TIMEOUT => {
                return Err(consumer
                    .context()
                    .error("be read", &KafkaError::MessageConsumption(Code::OperationTimedOut)));
            }
            Polled::Nothing => {
                silence += POLL;
                for (at, fetched) in consumer.fetched(positions).into_iter().enumerate() {
                    missing[at] &= fetched < positions[at].end;
                }
            }
        }
    }
    if wanted().any(|(position, _)| consumer.finds_replaced(position)) { Err(changed()) } else { Ok(buffers) }
}
