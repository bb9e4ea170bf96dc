//! Tests of the audit log's lines, summaries and rotation.

use super::queue::{MAX_QUEUED, MAX_REFUSALS, WINDOW_MS};
use super::*;
use serde_json::Value;
use std::fs;

fn event(outcome: Outcome, resource: &str, port: usize) -> AuditEvent {
    AuditEvent {
        user: Some("ann".to_owned()),
        token: None,
        address: format!("10.0.0.1:{port}"),
        protocol: "grpc",
        action: "map.drop".to_owned(),
        resource: resource.to_owned(),
        outcome,
        reason: None,
    }
}

fn taken(queue: &mut Queue, now_ms: u64) -> Vec<Value> {
    queue.take(now_ms, false).iter().map(|line| serde_json::from_str(&line.to_json()).unwrap()).collect()
}

#[test]
fn an_event_is_one_line_whatever_its_texts_hold() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("audit.log");
    let log = AuditLog::new(path.clone(), || 1_700_000_000_123);
    log.flush();
    assert!(!path.exists());
    log.record(event(Outcome::Ok, "map:a\n\"\u{1b}", 7));
    log.record(event(Outcome::Ok, &"é".repeat(9_000), 7));
    log.flush();
    let text = fs::read_to_string(&path).unwrap();
    let [first, second] = text.lines().collect::<Vec<_>>()[..] else { panic!("{text}") };
    let expected = concat!(
        r#"{"time":"2023-11-14T22:13:20.123Z","user":"ann","address":"10.0.0.1:7","protocol":"grpc","#,
        r#""action":"map.drop","resource":"map:a\n\"\u001b","outcome":"ok"}"#
    );
    assert_eq!(first, expected);
    assert!(second.len() < 1_000);
    assert!(AuditLog::new(directory.path().join("absent/audit.log"), || 0).check().is_err());
}

#[test]
fn a_flood_of_refusals_is_summarised_and_displaces_nothing() {
    let mut queue = Queue::default();
    for port in 0..10_000 {
        queue.push(event(Outcome::Refused, "same", port), 1);
        queue.push(event(Outcome::Refused, &port.to_string(), port), 1);
    }
    queue.push(event(Outcome::Ok, "kept", 1), 2);
    let lines = taken(&mut queue, 2);
    assert_eq!((lines.len(), &lines[MAX_REFUSALS]["resource"]), (MAX_REFUSALS + 1, &"kept".into()));
    let summaries = taken(&mut queue, 1 + WINDOW_MS);
    let counts: Vec<_> = summaries.iter().map(|line| line["count"].as_u64().unwrap() as usize).collect();
    assert_eq!(counts, [9_999, 10_000 - (MAX_REFUSALS - 1)]);
    assert_eq!(summaries[0]["address"], "10.0.0.1");
    assert!(queue.push(event(Outcome::Refused, "same", 1), 2 + WINDOW_MS));
}

#[test]
fn events_that_find_the_queue_full_are_counted() {
    let mut queue = Queue::default();
    for port in 0..MAX_QUEUED + 3 {
        queue.push(event(Outcome::Ok, "m", port), 1);
    }
    let lines = taken(&mut queue, 1);
    assert_eq!((lines.len(), &lines[MAX_QUEUED]["count"]), (MAX_QUEUED + 1, &3.into()));
}

#[test]
fn a_full_file_is_rotated_and_the_oldest_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let mut file = RotatingFile::new(directory.path().join("audit.log"), 4);
    for line in 0..13 {
        file.append(format!("{line:x}\n").as_bytes()).unwrap();
    }
    let read = |name| fs::read_to_string(directory.path().join(name)).unwrap();
    assert_eq!([read("audit.log"), read("audit.log.1"), read("audit.log.4")], ["c\n", "a\nb\n", "4\n5\n"]);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 5);
}
