//! Kafka: topics that lose offsets or are deleted, conflicting properties, and messages that the broker refuses.

use super::{Topic, until};
use crate::{Delivery, FromKafka, Kafka, KafkaRecord, KafkaTopics, KafkaWriter, ToKafka};
use keystead_connectors::testing::{batch, next, now, publish_rest, retried, take};
use keystead_stream::{Error, ErrorKind, Next, Result, Source, SplitReader};

fn resetting(topic: &Topic, place: &str) -> FromKafka<i64> {
    FromKafka::json(KafkaTopics::new(Kafka::new(&topic.servers).property("auto.offset.reset", place), [&topic.name]))
}

/// Reads events, and then on until the round has ended.
fn settled(source: &FromKafka<i64>, events: usize) -> Box<dyn SplitReader<i64>> {
    let mut reader = source.open(0, None).unwrap();
    take(&mut *reader, events).unwrap();
    while !matches!(reader.next(now()).unwrap(), Next::Pending) {}
    reader
}

fn resume(source: &FromKafka<i64>, checkpoint: &[u8], events: usize) -> Result<Vec<i64>> {
    take(&mut *source.open(0, Some(checkpoint))?, events)
}

#[test]
fn auto_offset_reset_applies_to_offsets_that_retention_has_deleted() {
    let Some(topic) = Topic::new("reset", 1) else { return };
    topic.send([(0, 0), (0, 1)]);
    let checkpoint = settled(&resetting(&topic, "none"), 2).checkpoint().unwrap();
    topic.send((2..7).map(|n| (0, n)));
    topic.delete_before(5);
    assert_eq!(resume(&resetting(&topic, "earliest"), &checkpoint, 2).unwrap(), [5, 6]);
    let error = resume(&resetting(&topic, "none"), &checkpoint, 1).unwrap_err();
    assert!(error.cause().contains("offsets 2 to 4") && error.remedy().contains("auto.offset.reset"), "{error}");
    let mut latest = resetting(&topic, "latest").open(0, Some(&checkpoint)).unwrap();
    assert!(matches!(next(&mut *latest).unwrap(), Next::Commit));
    topic.send([(0, 7)]);
    assert_eq!(take(&mut *latest, 1).unwrap(), [7]);
}

#[test]
fn messages_that_a_replay_lacks_keep_their_numbers() {
    let Some(topic) = Topic::new("numbers", 1) else { return };
    topic.send((0..8).map(|n| (0, n)));
    topic.delete_before(5);
    // In version 1: a round of the offsets 2 to 6.
    let round = rmp_serde::to_vec(&[(&topic.name, 0, 2, 7, 5, None::<i64>)]).unwrap();
    let (source, mut checkpoint, mut items) = (resetting(&topic, "latest"), [&[1], &round[..]].concat(), Vec::new());
    while items.len() < 6 {
        let mut reader = source.open(0, Some(&checkpoint)).unwrap();
        match next(&mut *reader).unwrap() {
            Next::Event(number) => items.push(Some(number)),
            Next::Lost => items.push(None),
            _ => {}
        }
        checkpoint = reader.checkpoint().unwrap();
    }
    assert_eq!(items, [None, None, None, Some(5), Some(6), Some(7)]);
}

#[test]
fn a_topic_that_is_created_again_is_never_continued_at_the_old_offset() {
    let Some(topic) = Topic::new("again", 1) else { return };
    topic.send([(0, 1), (0, 2)]);
    let source = FromKafka::json(topic.topics());
    let (mut running, mut within_round) = (settled(&source, 2), source.open(0, None).unwrap());
    take(&mut *within_round, 1).unwrap();
    let checkpoints = [&running, &within_round].map(|reader| reader.checkpoint().unwrap());
    topic.delete();
    topic.create(1, &[]);
    topic.send((10..15).map(|n| (0, n)));
    assert!(take(&mut *running, 1).is_err());
    for checkpoint in checkpoints {
        let error = resume(&source, &checkpoint, 1).unwrap_err();
        assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("created again"), "{error}");
        assert_eq!(resume(&resetting(&topic, "latest"), &checkpoint, 5).unwrap(), Vec::from_iter(10..15));
    }
}

#[test]
fn the_topics_of_a_pattern_come_and_go() {
    let Some((kept, gone)) = Topic::new("kept", 1).zip(Topic::new("gone", 1)) else { return };
    let names = [kept.name.clone(), gone.name.clone()];
    let matches = move |name: &str| names.iter().any(|own| own == name);
    let source = FromKafka::json(KafkaTopics::matching(Kafka::new(&kept.servers), "two", matches));
    [&kept, &gone].iter().for_each(|topic| topic.send([(0, 1)]));
    let checkpoint = settled(&source, 2).checkpoint().unwrap();
    gone.delete();
    kept.send([(0, 2)]);
    let mut reader = source.open(0, Some(&checkpoint)).unwrap();
    assert_eq!(take(&mut *reader, 1).unwrap(), [2]);
    assert_eq!(reader.lane().unwrap().active, [false, true], "a deleted topic holds no watermark");
    gone.create(1, &[]);
    gone.send([(0, 3), (0, 4)]);
    assert_eq!(resume(&source, &reader.checkpoint().unwrap(), 2).unwrap(), [3, 4]);
}

/// A message with this number, padded to a size.
fn message(number: i64, bytes: usize) -> KafkaRecord {
    KafkaRecord::new(Some(number.to_string().into()), Some(format!("{number}{}", " ".repeat(bytes)).into()))
}

#[test]
fn properties_that_pass_the_check_can_write() {
    let Some(topic) = Topic::new("properties", 1) else { return };
    let writer = |properties: &[(&str, &str)]| {
        let kafka = properties.iter().fold(Kafka::new(&topic.servers), |kafka, (name, it)| kafka.property(*name, *it));
        KafkaWriter::new(kafka, &topic.name)
    };
    for delivery in [Delivery::ExactlyOnce, Delivery::AtLeastOnce] {
        let writer = writer(&[
            ("acks", "1"),
            ("retries", "0"),
            ("max.in.flight.requests.per.connection", "10"),
            ("delivery.timeout.ms", "120000"),
            ("socket.timeout.ms", "120000"),
            ("linger.ms", "90000"),
            ("queuing.strategy", "lifo"),
        ])
        .delivery(delivery);
        writer.check().unwrap();
        retried(|| writer.publish(&batch(&topic.name, 0), &[message(1, 0)]));
    }
    for wrong in [&[("transaction.timeout.ms", "3600000")][..], &[("linger.ms", "50"), ("message.timeout.ms", "20")]] {
        let error = writer(wrong).check().unwrap_err();
        assert!(error.to_string().contains(wrong[0].0), "{error}");
    }
}

#[test]
fn refused_messages_are_named_and_the_others_written_once() {
    // With compression only the broker can tell what is too large.
    for compression in ["none", "gzip"] {
        let Some(topic) = Topic::new("refuses", 1) else { return };
        topic.delete();
        topic.create(2, &[("max.message.bytes", "2000"), ("cleanup.policy", "compact")]);
        let kafka = Kafka::new(&topic.servers).property("compression.type", compression);
        let sink = ToKafka::new(KafkaWriter::new(kafka, &topic.name), |number: &i64| {
            let mut record = message(*number, 500);
            match number {
                -1 => record.key = None,
                -2 => record.timestamp = Some(now().0 * 2),
                -3 => record.value = Some((0..5_000_u64).flat_map(|n| n.pow(5).to_le_bytes()).collect()),
                -4 => return Err(Error::failed("no message")),
                _ => {}
            }
            Ok(record)
        });
        let mut refused = publish_rest(&sink, &batch(&topic.name, 0), (0..10).chain(-4..0).chain(10..20).collect());
        refused.sort_unstable();
        assert_eq!(refused, [-4, -3, -2, -1]);
        until(|| topic.read(topic.topics()).len() >= 20);
        assert_eq!(topic.read(topic.topics()), Vec::from_iter(0..20));
    }
}

#[test]
fn a_sink_continues_in_a_topic_that_is_created_again() {
    let Some(topic) = Topic::new("sink_again", 1) else { return };
    let writer = topic.writer();
    retried(|| writer.publish(&batch(&topic.name, 0), &[message(1, 0)]));
    topic.delete();
    topic.create(1, &[]);
    retried(|| writer.publish(&batch(&topic.name, 1), &[message(2, 0)]));
    until(|| topic.read(topic.topics()) == [2]);
}
