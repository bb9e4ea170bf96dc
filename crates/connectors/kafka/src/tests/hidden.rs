//! Kafka: a topic of a pattern that is hidden or deleted when a failover replays its messages.

use super::{Topic, until};
use crate::{FromKafka, Kafka, KafkaTopics};
use keystead_connectors::testing::{next, take};
use keystead_stream::{ErrorKind, Next, Source};
use std::io::{Read, Write};
use std::net::TcpStream;

const CREATE_ACLS: u8 = 30;
const DELETE_ACLS: u8 = 31;

/// Creates or deletes a rule that denies everybody everything on a topic. The client library has no call for it.
fn change_denial(topic: &Topic, api: u8) {
    let text = |text: &str| [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat();
    let (version_1, one_rule) = ([0, api, 0, 1, 0, 0, 0, 0], 1_u32.to_be_bytes());
    let (of_topic, literal, deny_all) = ([2], [3], [2, 2]);
    let rule = [&of_topic[..], &text(&topic.name), &literal, &text("User:*"), &text("*"), &deny_all].concat();
    let request = [&version_1[..], &text("test"), &one_rule, &rule].concat();
    let mut broker = TcpStream::connect(&topic.servers).unwrap();
    broker.write_all(&[&(request.len() as u32).to_be_bytes(), &request[..]].concat()).unwrap();
    // The length, the request's number, the throttle time and the number of results precede the error code.
    let mut reply = [0; 18];
    broker.read_exact(&mut reply).unwrap();
    assert_eq!(reply[16..], [0, 0], "the broker needs an authorizer");
    until(|| topic.topics().check().is_ok() == (api == DELETE_ACLS));
}

fn pattern(topics: &[&Topic], reset: &str) -> FromKafka<i64> {
    let kafka = Kafka::new(&topics[0].servers).property("auto.offset.reset", reset);
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    FromKafka::json(KafkaTopics::matching(kafka, "some", move |name| names.iter().any(|own| own == name)))
}

/// An empty topic, one with the messages 0 to 3, and a checkpoint before the last three of them.
fn within_round(name: &str) -> Option<(Topic, Topic, Vec<u8>)> {
    let (kept, topic) = Topic::new(&format!("{name}_kept"), 1).zip(Topic::new(name, 1))?;
    topic.send((0..4).map(|n| (0, n)));
    let mut reader = pattern(&[&kept, &topic], "none").open(0, None).unwrap();
    assert_eq!(take(&mut *reader, 1).unwrap(), [0]);
    Some((kept, topic, reader.checkpoint().unwrap()))
}

#[test]
fn a_replay_does_not_pass_a_topic_that_it_may_not_read() {
    let Some((kept, topic, checkpoint)) = within_round("denied") else { return };
    change_denial(&topic, CREATE_ACLS);
    for reset in ["none", "earliest"] {
        let error = pattern(&[&kept, &topic], reset).open(0, Some(&checkpoint)).err().expect("an error");
        assert!(error.kind() == ErrorKind::Fatal && error.cause().contains(&topic.name), "{error}");
    }
    change_denial(&topic, DELETE_ACLS);
    let mut reader = pattern(&[&kept, &topic], "none").open(0, Some(&checkpoint)).unwrap();
    assert_eq!(take(&mut *reader, 3).unwrap(), [1, 2, 3]);
}

#[test]
fn a_topic_that_returns_after_its_replay_was_skipped_stops_the_source() {
    let Some((kept, topic, checkpoint)) = within_round("returns") else { return };
    topic.send([(0, 4)]);
    // To the reader this is a broker that does not know the topic yet.
    let mut reader = pattern(&[&kept], "none").open(0, Some(&checkpoint)).unwrap();
    while !matches!(next(&mut *reader).unwrap(), Next::Lost) {}
    let within = reader.checkpoint().unwrap();
    kept.send([(0, 9)]);
    assert_eq!(take(&mut *reader, 1).unwrap(), [9]);
    for checkpoint in [reader.checkpoint().unwrap(), within] {
        let resume = |reset, events| take(&mut *pattern(&[&topic], reset).open(0, Some(&checkpoint))?, events);
        let error = resume("none", 1).unwrap_err();
        assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("offsets 1 to 3"), "{error}");
        assert_eq!(resume("latest", 4).unwrap(), [1, 2, 3, 4]);
    }
}

#[test]
fn a_replay_passes_a_deleted_topic() {
    let Some((kept, topic, checkpoint)) = within_round("deleted") else { return };
    topic.delete();
    kept.send([(0, 9)]);
    let source = pattern(&[&kept, &topic], "none");
    let mut reader = source.open(0, Some(&checkpoint)).unwrap();
    assert_eq!(take(&mut *reader, 1).unwrap(), [9]);
    topic.create(1, &[]);
    topic.send([(0, 7)]);
    assert_eq!(take(&mut *source.open(0, Some(&reader.checkpoint().unwrap())).unwrap(), 1).unwrap(), [7]);
}
