//! Kafka: replay, transactions, watermarks, new partitions, lost offsets and credentials.

mod faults;
mod hidden;

use crate::{FromKafka, Kafka, KafkaOffset, KafkaRecord, KafkaTopics, KafkaWriter, ToKafka};
use keystead_connectors::Allowlist;
use keystead_connectors::testing::{batch, block_on, closed_port, next, now, retried, take, unique};
use keystead_stream::testing::{Capture, Setup};
use keystead_stream::{BatchId, Disorder, ErrorKind, Next, SECOND, Sink, Source, Timestamp};
use keystead_testkit::require_server as server;
use rdkafka::admin::{AdminClient, AdminOptions, NewPartitions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use std::time::{Duration, Instant};

const WAIT: Duration = Duration::from_secs(60);

pub(super) fn until(holds: impl Fn() -> bool) {
    let deadline = Instant::now() + WAIT;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out");
    }
}

pub(super) struct Topic {
    pub(super) servers: String,
    pub(super) name: String,
}

impl Topic {
    pub(super) fn new(name: &str, partitions: i32) -> Option<Topic> {
        let topic = Topic { servers: server("KEYSTEAD_TEST_KAFKA")?, name: unique(name) };
        topic.create(partitions, &[]);
        Some(topic)
    }

    pub(super) fn create(&self, partitions: i32, settings: &[(&str, &str)]) {
        let new =
            NewTopic { config: settings.to_vec(), ..NewTopic::new(&self.name, partitions, TopicReplication::Fixed(1)) };
        block_on(self.admin().create_topics([&new], &AdminOptions::new())).unwrap().remove(0).unwrap();
        until(|| self.topics().check().is_ok());
    }

    pub(super) fn delete(&self) {
        block_on(self.admin().delete_topics(&[&self.name], &AdminOptions::new())).unwrap().remove(0).unwrap();
        until(|| self.writer().check().is_err());
    }

    pub(super) fn delete_before(&self, offset: i64) {
        let mut deleted = TopicPartitionList::new();
        deleted.add_partition_offset(&self.name, 0, Offset::Offset(offset)).unwrap();
        block_on(self.admin().delete_records(&deleted, &AdminOptions::new())).unwrap();
    }

    fn config(&self) -> ClientConfig {
        ClientConfig::new().set("bootstrap.servers", &self.servers).set("enable.idempotence", "true").clone()
    }

    fn admin(&self) -> AdminClient<DefaultClientContext> {
        self.config().create().unwrap()
    }

    pub(super) fn topics(&self) -> KafkaTopics {
        KafkaTopics::new(Kafka::new(&self.servers), [&self.name])
    }

    pub(super) fn writer(&self) -> KafkaWriter {
        KafkaWriter::new(Kafka::new(&self.servers), &self.name)
    }

    /// Writes numbers to partitions.
    fn send_with(&self, producer: &BaseProducer, messages: impl IntoIterator<Item = (i32, i64)>) {
        for (partition, number) in messages {
            let text = number.to_string();
            producer.send(BaseRecord::<(), _>::to(&self.name).partition(partition).payload(&text)).unwrap();
        }
        producer.flush(WAIT).unwrap();
    }

    pub(super) fn send(&self, messages: impl IntoIterator<Item = (i32, i64)>) {
        self.send_with(&self.config().create().unwrap(), messages);
    }

    /// All committed numbers, sorted.
    pub(super) fn read(&self, topics: KafkaTopics) -> Vec<i64> {
        let source = FromKafka::json(topics.end_at(KafkaOffset::Latest));
        let mut all = retried(|| take(&mut *source.open(0, None)?, usize::MAX));
        all.sort_unstable();
        all
    }
}

#[test]
fn a_replay_repeats_the_order_of_a_round_whatever_has_arrived_since() {
    let Some(topic) = Topic::new("replay", 3) else { return };
    topic.send((0..300).map(|n| ((n % 3) as i32, n)));
    let source = FromKafka::<i64>::json(topic.topics());
    let mut reader = source.open(0, None).unwrap();
    // Each checkpoint, with the events that followed it before the next commit.
    let mut rounds: Vec<(Vec<u8>, Vec<i64>)> = Vec::new();
    let (mut all, mut open) = (Vec::new(), 0);
    while all.len() < 300 {
        match next(&mut *reader).unwrap() {
            Next::Event(number) => {
                all.push(number);
                rounds[open..].iter_mut().for_each(|(_, after)| after.push(number));
                if all.len() % 70 != 0 {
                    continue;
                }
            }
            _ => open = rounds.len(),
        }
        rounds.push((reader.checkpoint().unwrap(), Vec::new()));
    }
    topic.send((300..330).map(|n| ((n % 3) as i32, n)));
    for (checkpoint, after) in rounds.iter().filter(|(_, after)| !after.is_empty()) {
        let mut replay = source.open(0, Some(checkpoint)).unwrap();
        assert_eq!(&take(&mut *replay, after.len()).unwrap(), after);
    }
    let (checkpoint, after) = rounds.last().unwrap();
    let mut rest =
        take(&mut *source.open(0, Some(checkpoint)).unwrap(), after.len() + 30).unwrap().split_off(after.len());
    rest.sort_unstable();
    assert_eq!(rest, Vec::from_iter(300..330));
}

#[test]
fn a_batch_is_written_once_by_competing_repeating_and_outdated_writers() {
    let Some(topic) = Topic::new("once", 2) else { return };
    let sinks = [(); 2].map(|()| ToKafka::json(topic.writer()).key(|number: &i64| number.to_string()));
    let publish = |sink: &ToKafka<i64>, id: &BatchId| {
        let first = id.number as i64 * 10;
        retried(|| sink.publish(id, (first..first + 10).map(|n| (Timestamp(0), n)).collect()));
    };
    for number in 0..3 {
        std::thread::scope(|scope| {
            for sink in &sinks {
                let id = batch(&topic.name, number);
                scope.spawn(move || publish(sink, &id));
            }
        });
    }
    // Each takes over from the other, and then repeats a batch that the other has written.
    for (sink, number) in [(0, 3), (1, 4), (0, 4), (0, 5), (1, 5), (1, 2)] {
        publish(&sinks[sink], &batch(&topic.name, number));
    }
    assert_eq!(topic.read(topic.topics()), Vec::from_iter(0..60));
    publish(&sinks[0], &BatchId { launch: 8, ..batch(&topic.name, 0) });
    assert_eq!(topic.read(topic.topics()).len(), 70, "another launch counts its batches from 0");
}

#[test]
fn the_open_transaction_of_a_dead_writer_is_aborted_and_never_read() {
    let Some(topic) = Topic::new("zombie", 1) else { return };
    let id = format!("keystead-{}-out-0000000000000007-0", topic.name);
    let zombie: BaseProducer = topic.config().set("transactional.id", id).create().unwrap();
    zombie.init_transactions(WAIT).unwrap();
    zombie.begin_transaction().unwrap();
    topic.send_with(&zombie, [(0, -1), (0, -2)]);
    let writer = topic.writer();
    retried(|| writer.publish(&batch(&topic.name, 0), &[KafkaRecord::new(None, Some(b"1".to_vec()))]));
    assert!(zombie.commit_transaction(WAIT).is_err());
    // The end of the topic is visible once the marker of the commit has been written.
    until(|| !topic.read(topic.topics()).is_empty());
    assert_eq!(topic.read(topic.topics()), [1]);
}

#[test]
fn the_watermark_follows_the_slowest_partition_until_it_is_idle() {
    let Some(topic) = Topic::new("watermarks", 2) else { return };
    topic.send([(0, 1_000), (0, 9_000), (1, 2_000)]);
    let source = FromKafka::<i64>::json(topic.topics().idle_after(60 * SECOND));
    let define = |pipeline: &keystead_stream::Pipeline| {
        pipeline.source("in", source).event_time(|time| Timestamp(*time), Disorder::none()).sink("out", Capture);
    };
    let mut harness = Setup::batched().pipeline(define).unwrap();
    let (mut read, deadline) = (0, Instant::now() + WAIT);
    while read < 3 && Instant::now() < deadline {
        read += harness.read("in", 10).unwrap();
    }
    assert_eq!(harness.watermark("out:in").unwrap(), Timestamp(2_000));
    harness.advance_time(61 * SECOND).unwrap();
    assert_eq!(harness.read("in", 10).unwrap(), 0);
    assert_eq!(harness.watermark("out:in").unwrap(), Timestamp(9_000));
}

#[test]
fn a_new_partition_is_read_from_its_start() {
    let Some(topic) = Topic::new("grows", 1) else { return };
    topic.send([(0, 1)]);
    let topics = topic.topics().start_at(KafkaOffset::Latest).discover_every(Duration::from_millis(200));
    let mut reader = FromKafka::<i64>::json(topics).open(0, None).unwrap();
    let more = NewPartitions::new(&topic.name, 2);
    block_on(topic.admin().create_partitions([&more], &AdminOptions::new())).unwrap().remove(0).unwrap();
    until(|| topic.topics().splits(2).check().is_ok());
    topic.send([(1, 2), (0, 3), (1, 4)]);
    assert_eq!(take(&mut *reader, 3).unwrap().iter().sum::<i64>(), 9);
}

#[test]
fn a_source_starts_at_a_time_an_offset_or_where_its_group_ended() {
    let Some(topic) = Topic::new("starts", 1) else { return };
    topic.send([(0, 1), (0, 2)]);
    let between = now() + Duration::from_millis(1);
    let grouped = |start| {
        KafkaTopics::new(Kafka::new(&topic.servers).property("group.id", &topic.name), [&topic.name]).start_at(start)
    };
    assert!(grouped(KafkaOffset::Group).check().unwrap_err().remedy().contains("auto.offset.reset"));
    let source = FromKafka::<i64>::json(grouped(KafkaOffset::Earliest).end_at(KafkaOffset::Latest));
    let mut first = source.open(0, None).unwrap();
    assert_eq!(take(&mut *first, 9).unwrap(), [1, 2]);
    topic.send([(0, 3)]);
    until(|| grouped(KafkaOffset::Group).check().is_ok());
    assert_eq!(topic.read(grouped(KafkaOffset::Group)), [3]);
    assert_eq!(topic.read(topic.topics().start_at(KafkaOffset::Time(between))), [3]);
    assert_eq!(topic.read(topic.topics().start_at(KafkaOffset::Specific([(0, 1)].into()))), [2, 3]);
    assert_eq!(topic.read(topic.topics().start_at(KafkaOffset::Time(between + WAIT * 60))), [0; 0]);
}

#[test]
fn the_groups_offsets_are_reported_once_for_rounds_that_are_close_together() {
    let Some(topic) = Topic::new("reports", 1) else { return };
    let grouped = || KafkaTopics::new(Kafka::new(&topic.servers).property("group.id", &topic.name), [&topic.name]);
    let mut reader = FromKafka::<i64>::json(grouped().start_at(KafkaOffset::Earliest)).open(0, None).unwrap();
    let (frozen, deadline) = (now(), Instant::now() + WAIT);
    // A commit without new messages precedes each report.
    for (number, is_reported) in [(1, true), (2, false), (3, false)] {
        topic.send([(0, number)]);
        while !matches!(reader.next(frozen).unwrap(), Next::Event(_)) {
            assert!(Instant::now() < deadline, "the source has nothing");
        }
        assert_eq!(matches!(reader.next(frozen).unwrap(), Next::Commit), is_reported, "{number}");
    }
    assert!(matches!(reader.next(frozen + SECOND).unwrap(), Next::Commit));
    assert!(matches!(reader.next(frozen + SECOND).unwrap(), Next::Pending));
    let unread = || grouped().start_at(KafkaOffset::Group);
    until(|| unread().check().is_ok() && topic.read(unread()).is_empty());
}

#[test]
fn offsets_that_were_deleted_unread_stop_the_source() {
    let Some(topic) = Topic::new("retention", 1) else { return };
    topic.send((0..10).map(|n| (0, n)));
    let source = FromKafka::<i64>::json(topic.topics());
    let mut reader = source.open(0, None).unwrap();
    take(&mut *reader, 2).unwrap();
    topic.delete_before(5);
    let reopened = source.open(0, Some(&reader.checkpoint().unwrap()));
    let error = reopened.and_then(|mut reader| take(&mut *reader, 1)).unwrap_err();
    assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("offsets 2 to 4 of the partition 0"), "{error}");
}

#[test]
fn tls_and_sasl_work_and_each_mistake_is_named_without_the_password() {
    let Some(topic) = Topic::new("secure", 1) else { return };
    topic.send([(0, 5)]);
    let cluster = |password: &str| {
        let login = format!("a.PlainLoginModule required username=\"keystead\" password=\"{password}\";");
        Kafka::new(server("KEYSTEAD_TEST_KAFKA_TLS").unwrap())
            .property("security.protocol", "SASL_SSL")
            .property("sasl.mechanism", "PLAIN")
            .property("sasl.jaas.config", login)
    };
    let trusting = |password| cluster(password).property("ssl.ca.location", server("KEYSTEAD_TEST_KAFKA_CA").unwrap());
    assert_eq!(topic.read(KafkaTopics::new(trusting("keystead-test-password"), [&topic.name])), [5]);
    for (kafka, name, kind, said) in [
        (trusting("hunter2"), &*topic.name, ErrorKind::Fatal, "Invalid username or password"),
        (cluster("hunter2"), &topic.name, ErrorKind::Fatal, "certificate verify failed"),
        (Kafka::new(&topic.servers), "absent", ErrorKind::Fatal, "no topic \"absent\""),
        (Kafka::new(closed_port()), "any", ErrorKind::Unavailable, "Connection refused"),
    ] {
        let read = KafkaTopics::new(kafka.clone(), [name]).check().unwrap_err();
        let written = KafkaWriter::new(kafka, name).publish(&batch("p", 0), &[]).unwrap_err();
        for error in [read, written] {
            assert!(error.kind() == kind && error.cause().contains(said), "{error}");
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}

#[test]
fn scram_logs_in_with_either_hash_and_refuses_a_wrong_password() {
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let Some(topic) = Topic::new("scram", 1) else { return };
        let cluster = |password: &str| {
            Kafka::new(server("KEYSTEAD_TEST_KAFKA_TLS").unwrap())
                .property("security.protocol", "SASL_SSL")
                .property("ssl.ca.location", server("KEYSTEAD_TEST_KAFKA_CA").unwrap())
                .property("sasl.mechanism", mechanism)
                .property(
                    "sasl.jaas.config",
                    format!("a.ScramLoginModule required username=keystead password={password};"),
                )
        };
        let sink = ToKafka::json(KafkaWriter::new(cluster("keystead-test-password"), &topic.name));
        retried(|| sink.publish(&batch(&topic.name, 0), vec![(Timestamp(0), 5)]));
        until(|| topic.read(KafkaTopics::new(cluster("keystead-test-password"), [&topic.name])) == [5]);
        let error = KafkaTopics::new(cluster("hunter2"), [&topic.name]).check().unwrap_err();
        assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("invalid credentials"), "{error}");
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }
}

#[test]
fn headers_keep_their_order_repeats_and_missing_values_also_in_a_replay() {
    let Some(topic) = Topic::new("headers", 1) else { return };
    let mut record = KafkaRecord::new(None, None);
    record.headers = vec![("é".to_owned(), None), ("a".to_owned(), Some(Vec::new()))];
    let expected = [[record.headers.clone(), vec![("a".to_owned(), Some(vec![0xff]))]].concat()];
    let sink = ToKafka::new(topic.writer(), move |_: &u8| Ok(record.clone())).header("a", |byte| [*byte]);
    retried(|| sink.publish(&batch(&topic.name, 0), vec![(Timestamp(0), 0xff)]));
    let source = FromKafka::new(topic.topics().with_headers(), |message| Ok(Some(message.headers.to_vec())));
    let (mut reader, mut checkpoint) = (source.open(0, None).unwrap(), Vec::new());
    let read = loop {
        match next(&mut *reader).unwrap() {
            Next::Event(headers) => break [headers],
            _ => checkpoint = reader.checkpoint().unwrap(),
        }
    };
    assert_eq!(read, expected);
    assert_eq!(take(&mut *source.open(0, Some(&checkpoint)).unwrap(), 1).unwrap(), expected);
}

#[test]
fn a_header_whose_name_is_not_utf8_does_not_stop_the_source() {
    let Some(topic) = Topic::new("names", 1) else { return };
    let mut record = KafkaRecord::new(None, None);
    // SAFETY: the writer only hands the name's bytes to librdkafka, as a producer in C would.
    record.headers = vec![(unsafe { String::from_utf8_unchecked(vec![0xff]) }, None), ("a".to_owned(), None)];
    let writer = topic.writer();
    retried(|| writer.publish(&batch(&topic.name, 0), std::slice::from_ref(&record)));
    let source = FromKafka::new(topic.topics().with_headers(), |message| Ok(Some(message.headers.to_vec())));
    let read = take(&mut *source.open(0, None).unwrap(), 1).unwrap();
    assert_eq!(read, [["\u{fffd}", "a"].map(|name| (name.to_owned(), None))]);
}

#[test]
fn kafka_servers_and_files_are_checked() {
    let list = Allowlist::default().files(["/srv/in"]).and_then(|it| it.urls(["kafka://a", "kafka://b:1"]));
    let list = list.expect("valid");
    let allowed = Kafka::new("a:9092, SSL://b:1").property("ssl.ca.location", "/srv/in/ca.pem");
    assert_eq!(allowed.check_allowed(&list), Ok(()));
    assert!(Kafka::new("a,c").check_allowed(&list).is_err());
    assert!(Kafka::new("a").property("metadata.broker.list", "c").check_allowed(&list).is_err());
    assert!(Kafka::new("a").property("ssl.key.location", "/srv/key").check_allowed(&list).is_err());
}
