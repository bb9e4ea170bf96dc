//! SQL jobs on Kafka give every result once while peers die and join, schemas change and the broker restarts.
//! They need `eval "$(.ci/servers start kafka postgres registry)"`.
#![allow(clippy::disallowed_methods)]

use crate::common::process::{Peer, keystead, peers};
use keystead_kafka::{FromKafka, Kafka, KafkaOffset, KafkaRecord, KafkaTopics, KafkaWriter};
use keystead_stream::{BatchId, ErrorKind, Next, Source, Timestamp};
use keystead_testkit::require_server;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

const KEYS: u64 = 40;
/// Each round has one event per key, and a window of one second has this many rounds.
const ROUNDS: u64 = 4;

/// One test stops the broker for a while.
static BROKER: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(180);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn broker(action: &str) {
    stdout(Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/servers")).args([action, "kafka"]).output().unwrap());
}

/// Sets a flag when it goes out of scope, also in a panic, so that the producer ends.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes rounds until told to stop, then one that closes the last window. Returns the number of closed windows.
fn produce(writer: &KafkaWriter, name: &str, stop: &AtomicBool) -> u64 {
    for round in 0.. {
        let is_last = round % ROUNDS == 0 && stop.load(Ordering::Relaxed);
        let millis = if is_last { round + 1 } else { round } * 1_000 / ROUNDS;
        let event =
            |key: u64| KafkaRecord::new(Some(key.to_string().into()), Some(format!("{key},{round},{millis}").into()));
        let id = BatchId { pipeline: name.to_owned(), launch: 1, sink: "in".to_owned(), partition: 0, number: round };
        until("the input is written", || match writer.publish(&id, &Vec::from_iter((0..KEYS).map(event))) {
            Err(error) if error.kind() != ErrorKind::Unavailable => panic!("{error}"),
            outcome => outcome.is_ok(),
        });
        if is_last {
            return round / ROUNDS;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    unreachable!()
}

/// What a `read_committed` consumer sees, sorted; nothing while the broker cannot be reached.
fn committed(kafka: &Kafka, topic: &str) -> Vec<String> {
    let topics = KafkaTopics::new(kafka.clone(), [topic]).end_at(KafkaOffset::Latest);
    let source =
        FromKafka::new(topics, |message| Ok(message.value.map(|value| String::from_utf8_lossy(value).into_owned())));
    let (Ok(mut reader), mut lines) = (source.open(0, None), Vec::new()) else { return Vec::new() };
    loop {
        match reader.next(Timestamp(0)) {
            Ok(Next::Event(line)) => lines.push(line),
            Ok(Next::End) | Err(_) => break,
            Ok(_) => std::thread::sleep(Duration::from_millis(10)),
        }
    }
    lines.sort();
    lines
}

fn job(name: &str, servers: &str, url: &str) -> String {
    let kafka = format!("'connector' = 'kafka', 'properties.bootstrap.servers' = '{servers}', 'format' = 'csv'");
    format!(
        "SET 'pipeline.name' = 'totals';
        CREATE TABLE events (k INT, n BIGINT, ms BIGINT, ts AS TO_TIMESTAMP_LTZ(ms, 3), WATERMARK FOR ts AS ts)
            WITH ({kafka}, 'topic' = '{name}_in', 'scan.parallelism' = '2');
        CREATE TABLE topic (k INT, first_n BIGINT, events BIGINT, total BIGINT) WITH ({kafka}, 'topic' = '{name}_out');
        CREATE TABLE stored (k INT, first_n BIGINT, events BIGINT, total BIGINT)
            WITH ('connector' = 'jdbc', 'url' = 'jdbc:{url}', 'table-name' = '{name}');
        CREATE VIEW totals AS SELECT k, MIN(n) AS first_n, COUNT(*) AS events, SUM(n) AS total
            FROM TABLE(TUMBLE(TABLE events, DESCRIPTOR(ts), INTERVAL '1' SECOND)) GROUP BY k, window_start, window_end;
        EXECUTE STATEMENT SET BEGIN INSERT INTO topic SELECT * FROM totals; INSERT INTO stored SELECT * FROM totals; END;"
    )
}

#[test]
fn every_window_reaches_kafka_and_postgres_once_despite_kills_a_join_and_a_broker_restart() {
    let Some(servers) = require_server("KEYSTEAD_TEST_KAFKA") else { return };
    let Some(url) = require_server("KEYSTEAD_TEST_POSTGRES") else { return };
    let _alone = BROKER.lock();
    let (kafka, name) =
        (Kafka::new(&servers), format!("faults_{}", SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros()));
    let (input, output) = (format!("{name}_in"), format!("{name}_out"));
    for topic in [&input, &output] {
        let creating = KafkaWriter::new(kafka.clone().property("allow.auto.create.topics", "true"), topic);
        until("the topic exists", || creating.check().is_ok());
    }
    let psql = |statement: &str| stdout(Command::new("psql").args([&url, "-qAtF,", "-c", statement]).output().unwrap());
    // Without a key, a row that is written twice is there twice.
    psql(&format!("CREATE TABLE {name} (k int, first_n bigint, events bigint, total bigint)"));
    let stored = || {
        let mut lines: Vec<String> = psql(&format!("TABLE {name}")).lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };

    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(5, dir.path(), &["--partitions", "6"]);
    peers[4].options.push("--no-data".to_owned());
    let addresses: Vec<String> = peers.iter().take(3).map(|peer| peer.address.clone()).collect();
    let command = |arguments: &[&str]| keystead(&Vec::from_iter(addresses.iter().map(String::as_str)), arguments);
    let show = || String::from_utf8(command(&["pipeline", "show", "totals"]).stdout).unwrap();
    let ready = |peer: &Peer| until("a peer is ready", || peer.ask("/readyz").is_ok_and(|(status, _)| status == 200));
    peers[..3].iter_mut().for_each(Peer::start);
    peers[..3].iter().for_each(ready);
    stdout(command(&["sql", "-e", &job(&name, &servers, &url)]));

    let (writer, stop) = (KafkaWriter::new(kafka.clone(), &input), AtomicBool::new(false));
    let windows = std::thread::scope(|scope| {
        let (producer, stopping) = (scope.spawn(|| produce(&writer, &name, &stop)), SetOnDrop(&stop));
        let progress = || {
            let wanted = stored().len() + 3 * KEYS as usize;
            until("more windows close", || {
                assert!(!show().contains("(sql): failed"), "{}", show());
                stored().len() >= wanted
            });
        };
        // Every peer dies once, so each split and sink loses its leader.
        for peer in &mut peers[..3] {
            progress();
            peer.kill();
            progress();
            peer.start();
            ready(peer);
        }
        peers[3].start();
        ready(&peers[3]);
        progress();
        // A peer without data takes over the reading. It dies, and is back when the broker stops.
        for is_last in [false, true] {
            peers[4].start();
            ready(&peers[4]);
            let has_events =
                |line: &str| line.strip_prefix("keystead_delegated_events_total ").is_some_and(|n| n != "0");
            until("it reads", || peers[4].ask("/metrics").is_ok_and(|(_, text)| text.lines().any(has_events)));
            progress();
            if !is_last {
                peers[4].kill();
                progress();
            }
        }
        broker("stop");
        let said =
            std::panic::catch_unwind(|| until("the pipeline says why it waits", || show().contains("Kafka cannot")));
        peers[0].kill();
        broker("start");
        assert!(said.is_ok(), "{}", show());
        peers[0].start();
        progress();
        drop(stopping);
        producer.join().unwrap()
    });

    let total = |first: u64| (first..first + ROUNDS).sum::<u64>();
    let window = |first: u64| (0..KEYS).map(move |key| format!("{key},{first},{ROUNDS},{}", total(first)));
    let mut expected: Vec<String> = (0..windows).flat_map(|at| window(at * ROUNDS)).collect();
    expected.sort();
    for (sink, read) in
        [("Kafka", &(|| committed(&kafka, &output)) as &dyn Fn() -> Vec<String>), ("PostgreSQL", &stored)]
    {
        let mut lines = Vec::new();
        until(&format!("{sink} has the last window"), || {
            lines = read();
            window((windows - 1) * ROUNDS).all(|line| lines.contains(&line))
        });
        let difference = lines.iter().zip(&expected).find(|(line, expected)| line != expected);
        assert_eq!((difference, lines.len()), (None, expected.len()), "{sink}");
    }
    let password = url.split(['@', ':']).nth(2).unwrap();
    let listings = [
        show(),
        stdout(command(&["pipeline", "list", "--json"])),
        stdout(command(&["sql", "-e", "SHOW CREATE TABLE stored"])),
    ];
    assert!(peers.iter().map(Peer::words).chain(listings).all(|text| !text.contains(password)));
}

/// Writes batches of 500 orders in Avro, and returns the lines that the job makes of them. From the third batch on,
/// their schema has another field.
#[cfg(feature = "schemas")]
fn produce_avro(kafka: &Kafka, topic: &str, url: &str, number: u64) -> Vec<String> {
    use keystead::connectors::schemas::{AvroCodec, SchemaRegistry};
    use keystead_stream::Sink;

    #[derive(serde::Serialize)]
    #[serde(rename = "Order")]
    struct Old {
        id: i32,
    }
    #[derive(serde::Serialize)]
    struct Order {
        note: Option<String>,
        id: i64,
    }

    let (is_new, ids) = (number >= 2, number as i32 * 500..(number as i32 + 1) * 500);
    let fields = match is_new {
        true => r#"{"name": "note", "type": ["null", "string"], "default": null}, {"name": "id", "type": "long"}"#,
        false => r#"{"name": "id", "type": "int"}"#,
    };
    let codec = AvroCodec::new(&format!(r#"{{"type": "record", "name": "Order", "fields": [{fields}]}}"#)).unwrap();
    let codec = codec.confluent(SchemaRegistry::new(url).unwrap(), format!("{topic}-value"));
    let sink = keystead_kafka::ToKafka::new(KafkaWriter::new(kafka.clone(), topic), move |&id: &i32| {
        let value = if is_new {
            codec.encode(&Order { note: Some("new".into()), id: id.into() })
        } else {
            codec.encode(&Old { id })
        };
        Ok(KafkaRecord::new(Some(id.to_string().into()), Some(value?)))
    });
    let batch = BatchId { pipeline: topic.to_owned(), launch: 1, sink: "in".to_owned(), partition: 0, number };
    until("the input is written", || match sink.publish(&batch, ids.clone().map(|id| (Timestamp(0), id)).collect()) {
        Err(error) if error.kind() != ErrorKind::Unavailable => panic!("{error}"),
        outcome => outcome.is_ok(),
    });
    ids.map(|id| format!("{id},{}", if is_new { "new" } else { "" })).collect()
}

#[cfg(feature = "schemas")]
#[test]
fn every_avro_row_arrives_once_through_a_schema_change_a_kill_a_join_and_a_savepoint() {
    let Some(servers) = require_server("KEYSTEAD_TEST_KAFKA") else { return };
    let Some(url) = require_server("KEYSTEAD_TEST_REGISTRY") else { return };
    let (_alone, kafka) = (BROKER.lock(), Kafka::new(&servers));
    let [input, middle, output] = ["in", "middle", "out"].map(|name| {
        let topic = format!("avro_{name}_{}", SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros());
        let creating = KafkaWriter::new(kafka.clone().property("allow.auto.create.topics", "true"), &topic);
        until("the topic exists", || creating.check().is_ok());
        topic
    });
    let [dir, savepoints] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut peers = peers(4, dir.path(), &["--partitions", "4"]);
    let addresses: Vec<String> = peers.iter().take(3).map(|peer| peer.address.clone()).collect();
    let command =
        |arguments: &[&str]| stdout(keystead(&Vec::from_iter(addresses.iter().map(String::as_str)), arguments));
    let ready = |peer: &Peer| until("a peer is ready", || peer.ask("/readyz").is_ok_and(|(status, _)| status == 200));
    peers[..3].iter_mut().for_each(Peer::start);
    peers[..3].iter().for_each(ready);

    let table = |name: &str, format: &str| {
        format!(
            "CREATE TABLE {name} (id BIGINT, note STRING) WITH ('connector' = 'kafka', 'topic' = '{name}',
                'properties.bootstrap.servers' = '{servers}', 'scan.parallelism' = '3', 'format' = {format});"
        )
    };
    let avro = format!("'avro-confluent', 'avro-confluent.url' = '{url}'");
    let job = format!(
        "SET 'pipeline.name' = 'copy'; EXECUTE STATEMENT SET BEGIN
        INSERT INTO {middle} SELECT * FROM {input}; INSERT INTO {output} SELECT * FROM {middle}; END;"
    );
    command(&[
        "sql",
        "-e",
        &[table(&input, &avro), table(&middle, &avro), table(&output, "'csv'"), job.clone()].concat(),
    ]);

    let mut expected = Vec::new();
    for number in 0..7 {
        expected.extend(produce_avro(&kafka, &input, &url, number));
        // Each of these meets a batch on its way.
        match number {
            2 => peers[2].kill(),
            3 => {
                peers[2..].iter_mut().for_each(Peer::start);
                peers[2..].iter().for_each(ready);
            }
            4 => {
                command(&["pipeline", "stop", "copy", "--savepoint", savepoints.path().to_str().unwrap()]);
                continue;
            }
            5 => {
                let path = savepoints.path().read_dir().unwrap().next().unwrap().unwrap().path();
                command(&["sql", "-e", &format!("SET 'execution.state-recovery.path' = '{}'; {job}", path.display())]);
            }
            _ => {}
        }
        expected.sort();
        let mut lines = Vec::new();
        until(&format!("batch {number} has arrived"), || {
            lines = committed(&kafka, &output);
            expected.iter().all(|line| lines.binary_search(line).is_ok())
        });
        assert_eq!(lines.len(), expected.len(), "after batch {number}");
    }
}
