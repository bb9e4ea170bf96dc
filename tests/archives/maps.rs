//! The data directories of each backend open with every map, entry and revision. See `scripts/maps.sh`.

use crate::harness::{Archive, STARTS};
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
    for _ in 0..STARTS {
        archive.start("data").await;
        assert_whole(&archive);
    }
    archive.start("data").await;
    assert_eq!(archive.run(&["incr", "counters", "{a}total"]).trim(), "3");
}

#[tokio::test]
async fn sled_directories_open_whole() {
    opens_whole("f7716fa-sled").await;
    opens_whole("83121e9-sled").await;
}

/// Only under a memory limit is sled itself opened.
#[tokio::test]
async fn sled_directories_with_a_memory_limit_open_whole() {
    opens_whole("f7716fa-sled-limited").await;
    opens_whole("83121e9-sled-limited").await;
}

#[tokio::test]
async fn memory_directories_open_whole() {
    opens_whole("f7716fa-memory").await;
    opens_whole("83121e9-memory").await;
}

#[cfg(feature = "fjall")]
#[tokio::test]
async fn fjall_directories_open_whole() {
    opens_whole("f7716fa-fjall").await;
    opens_whole("83121e9-fjall").await;
}

#[tokio::test]
async fn a_partition_on_disk_opens_whole() {
    opens_whole("83121e9-on-disk").await;
}

#[tokio::test]
async fn a_partition_on_disk_returns_to_memory_without_a_limit() {
    let mut archive = Archive::unpack("83121e9-on-disk");
    assert!(archive.names_in("data/trees").iter().any(|file| file.ends_with(".manifest")));
    archive.options.clear();
    for _ in 0..STARTS {
        archive.start("data").await;
        assert_whole(&archive);
    }
}
