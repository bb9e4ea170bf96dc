//! A SQL job from Kafka to Kafka and PostgreSQL gives every result once while peers die and join and the broker
//! restarts. It needs `eval "$(.ci/servers start kafka postgres)"`, and stops that broker for a while.
#![allow(clippy::disallowed_methods)]

use crate::common::process::{Peer, keystead, peers};
use keystead_connectors::kafka::{FromKafka, Kafka, KafkaOffset, KafkaRecord, KafkaTopics, KafkaWriter};
use keystead_stream::{BatchId, ErrorKind, Next, Source, Timestamp};
use keystead_testkit::require_server;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

const KEYS: u64 = 40;
/// Each round has one event per key, and a window of one second has this many rounds.
const ROUNDS: u64 = 4;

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
    let mut peers = peers(4, dir.path(), &["--partitions", "6"]);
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
