//! The data directories of each backend open with every map, entry and revision. See `scripts/maps.sh`.

use crate::harness::Archive;
use serde_json::Value;

/// Newer versions may print more keys, but no other values for those that were released.
fn assert_includes(now: &[Value], released: &[Value], what: &str) {
    assert!(!released.is_empty(), "{what} is empty in the archive");
    assert_eq!(now.len(), released.len(), "the length of {what}");
    for (row, (now, released)) in now.iter().zip(released).enumerate() {
        for (key, value) in released.as_object().unwrap() {
            assert!(now[key] == *value, "{what}, row {row}, {key}: {:.200}", now[key].to_string());
        }
    }
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn assert_whole(archive: &Archive) {
    let released: Vec<Value> = serde_json::from_str(&archive.text("maps.json")).unwrap();
    let now: Vec<Value> = serde_json::from_str(&archive.run(&["maps", "--json"])).unwrap();
    assert_includes(&now, &released, "the list of maps");
    for map in &released {
        let name = map["name"].as_str().unwrap();
        let released = json_lines(&archive.text(&format!("scans/{name}")));
        assert_includes(&json_lines(&archive.run(&["scan", name, "--json"])), &released, name);
    }
}

async fn opens_whole(name: &str) {
    let mut archive = Archive::unpack(name);
    // The second start reads whatever the first one converted.
    for _ in 0..2 {
        archive.start("data").await;
        assert_whole(&archive);
    }
    archive.start("data").await;
    assert_eq!(archive.run(&["incr", "counters", "{a}total"]).trim(), "3");
}

#[tokio::test]
async fn a_released_sled_directory_opens_whole() {
    opens_whole("f7716fa-sled").await;
}

/// Only under a memory limit do the rows of a small partition go into the database itself.
#[tokio::test]
async fn a_released_sled_directory_with_a_memory_limit_opens_whole() {
    opens_whole("f7716fa-sled-limited").await;
}

#[tokio::test]
async fn a_released_memory_directory_opens_whole() {
    opens_whole("f7716fa-memory").await;
}

#[cfg(feature = "fjall")]
#[tokio::test]
async fn a_released_fjall_directory_opens_whole() {
    opens_whole("f7716fa-fjall").await;
}
