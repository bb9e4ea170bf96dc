//! Kinesis against moto, and against a scripted server for what moto lacks: expiry, throttling and partial failures.

use crate::{FromKinesis, Kinesis, KinesisRecord, KinesisShards, KinesisStart, KinesisWriter, ToKinesis};
use keystead_connectors::testing::http::{curl, scripted};
use keystead_connectors::testing::{batch, next, now, publish_rest, take, unique};
use keystead_stream::{ErrorKind, Next, Result, Sink, Source, SplitReader, Timestamp};
use keystead_testkit::require_server as server;
use serde_json::{Value, json};
use std::ops::Range;
use std::sync::{Arc, Mutex, mpsc};

fn stream(endpoint: &str, name: &str) -> Kinesis {
    Kinesis::new(name).endpoint(endpoint).region("us-east-1").keys("keystead", "keystead-test-password")
}

/// Calls an action of moto's API.
fn call(endpoint: &str, action: &str, body: &Value) {
    let (target, body) = (format!("-HX-Amz-Target: Kinesis_20131202.{action}"), body.to_string());
    let (signing, kind) = ("aws:amz:us-east-1:kinesis", "-HContent-Type: application/x-amz-json-1.1");
    curl(&["--fail", "--aws-sigv4", signing, "--user", "keystead:test", &target, kind, "-d", &body, endpoint]);
}

fn put(stream: &Kinesis, values: Range<u32>) {
    let number = values.start.into();
    let events = values.map(|value| (Timestamp(0), value)).collect();
    ToKinesis::json(KinesisWriter::new(stream.clone())).publish(&batch("p", number), events).unwrap();
}

fn sorted(mut values: Vec<u32>) -> Vec<u32> {
    values.sort_unstable();
    values
}

#[test]
fn records_come_back_once_and_a_replay_repeats_their_order() {
    let Some(endpoint) = server("KEYSTEAD_TEST_KINESIS") else { return };
    let name = unique("replay");
    let stream = stream(&endpoint, &name);
    let missing = KinesisShards::new(stream.clone()).check().unwrap_err();
    assert!(missing.kind() == ErrorKind::Fatal && missing.cause().contains("does not have the stream"), "{missing}");
    call(&endpoint, "CreateStream", &json!({ "StreamName": name, "ShardCount": 3 }));
    put(&stream, 0..600);
    let source = FromKinesis::<u32>::json(KinesisShards::new(stream.clone()));
    let mut reader = source.open(0, None).unwrap();
    let first = take(&mut *reader, 250).unwrap();
    let checkpoint = reader.checkpoint().unwrap();
    let rest = take(&mut *reader, 350).unwrap();
    assert_eq!(sorted([first, rest.clone()].concat()), Vec::from_iter(0..600));

    let mut latest = FromKinesis::<u32>::json(KinesisShards::new(stream.clone()).start_at(KinesisStart::Latest))
        .open(0, None)
        .unwrap();
    assert!(matches!(next(&mut *latest), Ok(Next::Commit)));
    put(&stream, 600..630);
    assert_eq!(sorted(take(&mut *latest, 30).unwrap()), Vec::from_iter(600..630));
    let mut replay = source.open(0, Some(&checkpoint)).unwrap();
    assert_eq!(take(&mut *replay, 350).unwrap(), rest);
    assert_eq!(sorted(take(&mut *replay, 30).unwrap()), Vec::from_iter(600..630));

    KinesisWriter::new(stream).publish(&batch("p", 9), &[KinesisRecord::new(None, b"{".to_vec())]).unwrap();
    assert!(take(&mut *replay, 1).unwrap_err().location().contains("sequence number"));
}

#[test]
fn the_source_follows_a_split() {
    let Some(endpoint) = server("KEYSTEAD_TEST_KINESIS") else { return };
    let name = unique("split");
    let stream = stream(&endpoint, &name);
    call(&endpoint, "CreateStream", &json!({ "StreamName": name, "ShardCount": 1 }));
    let shards = KinesisShards::new(stream.clone()).discover_every(std::time::Duration::ZERO);
    let mut reader = FromKinesis::<u32>::json(shards).open(0, None).unwrap();
    assert!(matches!(next(&mut *reader), Ok(Next::Commit)));
    // The shard is still empty because moto, unlike Kinesis, moves a parent's records to its children.
    let middle = (u128::MAX / 2).to_string();
    let split = json!({ "StreamName": name, "ShardToSplit": "shardId-000000000000", "NewStartingHashKey": middle });
    call(&endpoint, "SplitShard", &split);
    put(&stream, 0..20);
    assert_eq!(sorted(take(&mut *reader, 20).unwrap()), Vec::from_iter(0..20));
}

/// The shards of a scripted stream: id, parents, the numbers of its records, and whether it is closed.
type Shards = Arc<Mutex<Vec<(&'static str, Vec<&'static str>, Range<u32>, bool)>>>;

/// Reads the sequence numbers of a scripted stream, in pages of two. Every third page fails in a way that passes.
fn scripted_source(shards: &Shards) -> FromKinesis<u32> {
    let (shards, mut pages) = (Arc::clone(shards), 0);
    let endpoint = scripted(move |head, body| {
        let (request, shards): (Value, _) = (serde_json::from_str(body).unwrap(), shards.lock().unwrap());
        let text = |name: &str| request[name].as_str().unwrap_or_default();
        if head.contains("DescribeStreamSummary") {
            let summary = json!({ "StreamStatus": "ACTIVE", "RetentionPeriodHours": 24, "StreamCreationTimestamp": 1 });
            return (200, json!({ "StreamDescriptionSummary": summary }));
        } else if head.contains("ListShards") {
            let at: usize = text("NextToken").parse().unwrap_or(0);
            let (id, parents, ..) = &shards[at];
            let shard =
                json!({ "ShardId": id, "ParentShardId": parents.first(), "AdjacentParentShardId": parents.get(1) });
            return (
                200,
                json!({ "Shards": [shard], "NextToken": (at + 1 < shards.len()).then(|| (at + 1).to_string()) }),
            );
        } else if head.contains("GetShardIterator") {
            let from = text("StartingSequenceNumber").parse::<u32>().unwrap_or(0)
                + u32::from(text("ShardIteratorType").starts_with("AFTER"));
            return (200, json!({ "ShardIterator": format!("{} {from}", text("ShardId")) }));
        }
        pages += 1;
        if pages % 3 == 0 {
            return (400, json!({ "__type": "ProvisionedThroughputExceededException", "message": "slow down" }));
        }
        let (id, from) = text("ShardIterator").split_once(' ').unwrap();
        let (_, _, numbers, is_closed) = shards.iter().find(|shard| shard.0 == id).unwrap();
        let from = numbers.start.max(from.parse().unwrap());
        let to = numbers.end.min(from + request["Limit"].as_u64().unwrap() as u32);
        let record = |n: u32| json!({ "SequenceNumber": n.to_string(), "Data": "", "PartitionKey": "k", "ApproximateArrivalTimestamp": now().0 / 1_000 });
        let next = (!is_closed || to < numbers.end).then(|| format!("{id} {to}"));
        let records: Vec<_> = (from..to).map(record).collect();
        (200, json!({ "Records": records, "NextShardIterator": next, "MillisBehindLatest": 0 }))
    });
    let shards = KinesisShards::new(stream(&endpoint, "s")).page_records(2);
    FromKinesis::new(shards, |message| Ok(message.sequence_number.parse().ok()))
}

/// The next event, by a clock that is some hours ahead and gains a second with each call.
fn next_after(hours: i64, reader: &mut dyn SplitReader<u32>) -> Result<u32> {
    for second in 0..100 {
        if let Next::Event(event) = reader.next(Timestamp(now().0 + (hours * 3_600 + second) * 1_000))? {
            return Ok(event);
        }
    }
    panic!("the source has nothing");
}

#[test]
fn parents_are_read_before_their_children_wherever_the_reader_is_reopened() {
    let source = scripted_source(&Arc::new(Mutex::new(vec![
        ("merged", vec!["left", "right"], 30..32, false),
        ("left", vec!["root"], 10..11, true),
        ("right", vec!["root"], 20..25, true),
        ("root", vec!["expired"], 0..5, true),
    ])));
    let (mut checkpoint, mut events) = (None::<Vec<u8>>, Vec::new());
    for _ in 0..13 {
        let mut reader = source.open(0, checkpoint.as_deref()).unwrap();
        events.push(next_after(0, &mut *reader).unwrap());
        checkpoint = Some(reader.checkpoint().unwrap());
    }
    assert_eq!((&events[..5], &events[11..]), (&[0, 1, 2, 3, 4][..], &[30, 31][..]));
    assert_eq!(sorted(events[5..11].to_vec()), [10, 20, 21, 22, 23, 24]);
}

#[test]
fn an_expired_position_is_an_error_and_an_old_one_that_exists_is_not() {
    let shards: Shards = Arc::new(Mutex::new(vec![("only", vec![], 0..9, false)]));
    let source = scripted_source(&shards);
    let mut reader = source.open(0, None).unwrap();
    let [within_round, after_round] = [0, 1].map(|expected| {
        assert_eq!(next_after(0, &mut *reader), Ok(expected));
        reader.checkpoint().unwrap()
    });
    let resume = |checkpoint: &[u8], hours| next_after(hours, &mut *source.open(0, Some(checkpoint))?);
    assert_eq!((resume(&within_round, 25), resume(&after_round, 25)), (Ok(1), Ok(2)));
    shards.lock().unwrap()[0].2 = 2..9;
    assert_eq!(resume(&after_round, 23), Ok(2));
    shards.lock().unwrap()[0].2 = 4..9;
    let trimmed = [resume(&within_round, 0), resume(&after_round, 25)];
    shards.lock().unwrap()[0].0 = "another";
    for error in trimmed.into_iter().chain([resume(&after_round, 0)]).map(Result::unwrap_err) {
        assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("has expired"), "{error}");
    }
}

#[test]
fn only_records_that_failed_are_sent_again_and_limits_hold() {
    let ((seen, requests), mut refusals) = (mpsc::channel(), 7);
    let endpoint = scripted(move |_, body| {
        let request: Value = serde_json::from_str(body).unwrap();
        let keys = request["Records"].as_array().unwrap().iter().map(|record| record["PartitionKey"].as_str().unwrap());
        let keys: String = keys.collect();
        seen.send(keys.clone()).unwrap();
        if keys == "x" {
            return (400, json!({ "__type": "InvalidSignatureException", "message": "keystead-test-password" }));
        }
        refusals -= i32::from(keys.contains('b'));
        let outcome = |key| match key {
            'b' if refusals >= 0 => json!({ "ErrorCode": "ProvisionedThroughputExceededException" }),
            _ => json!({ "SequenceNumber": "1", "ShardId": "s" }),
        };
        (200, json!({ "Records": keys.chars().map(outcome).collect::<Vec<_>>() }))
    });
    let publish = |writer: &KinesisWriter, number, keys: &str, bytes| {
        let records: Vec<_> = keys.chars().map(|key| KinesisRecord::new(Some(key.into()), vec![0; bytes])).collect();
        (writer.publish(&batch("p", number), &records), requests.try_iter().collect::<Vec<_>>().join(" "))
    };
    let writer = KinesisWriter::new(stream(&endpoint, "s"));
    let (outcome, sent) = publish(&writer, 0, "abc", 1);
    assert_eq!((outcome.unwrap_err().kind(), sent.as_str()), (ErrorKind::Unavailable, "abc b b b b b"));
    assert_eq!(publish(&writer, 0, "abc", 1), (Ok(()), "b b".to_owned()));
    assert_eq!(publish(&writer, 1, &"a".repeat(501), 1), (Ok(()), "a".repeat(500) + " a"));
    assert_eq!(publish(&writer, 2, "aaaaaa", (1 << 20) - 1), (Ok(()), "aaaaa a".to_owned()));
    assert!(publish(&writer, 3, "a", 1 << 20).0.unwrap_err().cause().contains("Kinesis takes 1048576"));
    let denied = publish(&writer, 4, "x", 1).0.unwrap_err().to_string();
    assert!(denied.contains("denies access") && !denied.contains("test-password"), "{denied}");
    assert_eq!(publish(&writer.ordered(), 5, "aacac", 1), (Ok(()), "ac ac a".to_owned()));
}

#[test]
fn records_beyond_the_limits_are_named() {
    let endpoint = scripted(|_, _| (200, json!({ "Records": [{ "SequenceNumber": "1", "ShardId": "s" }] })));
    let record = |(key, bytes): &(&str, usize)| Ok(KinesisRecord::new(Some((*key).into()), vec![0; *bytes]));
    let sink = ToKinesis::new(KinesisWriter::new(stream(&endpoint, "s")), record);
    let refused = publish_rest(&sink, &batch("p", 0), vec![("", 1), ("a", 1), ("b", 1 << 20)]);
    assert_eq!(refused, [("", 1), ("b", 1 << 20)]);
}
