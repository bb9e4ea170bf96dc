//! The API while a peer is killed.

use super::http::until;
use super::peers;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Enough counters that the killed peer leads some of them.
const KEYS: usize = 12;

/// Stops the writers also when an assertion fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn a_killed_peer_is_shown_as_down_and_no_write_is_applied_twice() {
    let dir = tempfile::tempdir().expect("a folder");
    let mut peers = peers::start(3, dir.path(), &[]);
    let (http, other) = (peers[0].http.clone(), peers[1].http.clone());
    other.put("maps/counters", json!({ "values": "i64" })).ok();
    let third = || http.get("stats").ok()["peers"][2].clone();
    until("n3 leads", || (third()["figures"]["leaders"].as_u64() > Some(0)).then_some(()));

    let (stop, acknowledged) = (AtomicBool::new(false), [const { AtomicU64::new(0) }; KEYS]);
    let write = |key: usize| {
        let mut unknown = 0;
        while !stop.load(Relaxed) {
            let answer = http.post(&format!("maps/counters/entry/increment?key={key}"), json!({}));
            match answer.status {
                200 => _ = acknowledged[key].fetch_add(1, Relaxed),
                504 => unknown += 1,
                _ => assert_eq!(answer.json()["error"]["retry"], true, "{answer:?}"),
            }
        }
        unknown
    };
    let progress = || {
        let before = acknowledged.each_ref().map(|count| count.load(Relaxed));
        let has_grown = |(count, before): (&AtomicU64, u64)| count.load(Relaxed) > before + 3;
        until("every counter grows", || acknowledged.iter().zip(before).all(has_grown).then_some(()));
    };
    let unknown: Vec<u64> = std::thread::scope(|scope| {
        let stopper = StopOnDrop(&stop);
        let writers: Vec<_> = (0..KEYS).map(|key| scope.spawn(move || write(key))).collect();
        progress();
        peers[2].process.kill();
        let down = third();
        assert_eq!((&down["up"], &down["figures"]), (&json!(false), &Value::Null));
        assert_eq!(down["http"], format!("http://{}", peers[2].http.address));
        progress();
        drop(stopper);
        writers.into_iter().map(|writer| writer.join().expect("no panic")).collect()
    });
    for (key, (count, unknown)) in acknowledged.iter().zip(unknown).enumerate() {
        let (count, value) = (count.load(Relaxed), other.get(&format!("maps/counters/entry?key={key}")).ok());
        assert!((count..=count + unknown).contains(&value["value"].as_u64().expect("a number")), "{count}: {value}");
    }
    until("n3 is unreachable", || (http.get("members").ok()["members"][2]["state"] == "unreachable").then_some(()));
    let doctor = http.get("doctor").ok();
    assert!(doctor["well"] == false && doctor["peers"][2]["answers"] == false, "{doctor}");
}
