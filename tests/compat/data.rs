//! Data directories that the released commit wrote (see `write-data.sh`) open with every map, entry and revision.

use crate::common::process::{Peer, keystead, peers};
use serde_json::Value;
use std::fs;
use std::path::Path;

fn run(peer: &Peer, arguments: &[&str]) -> String {
    let output = keystead(&[&peer.address], &[arguments, &["--timeout", "60"]].concat());
    assert!(output.status.success(), "{arguments:?}: {}\n{}", String::from_utf8_lossy(&output.stderr), peer.words());
    String::from_utf8(output.stdout).unwrap()
}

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

fn assert_whole(peer: &Peer, archive: &Path) {
    let released: Vec<Value> = serde_json::from_slice(&fs::read(archive.join("maps.json")).unwrap()).unwrap();
    let now: Vec<Value> = serde_json::from_str(&run(peer, &["maps", "--json"])).unwrap();
    assert_includes(&now, &released, "the list of maps");
    let rows = |text: String| text.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<Value>>();
    for map in &released {
        let name = map["name"].as_str().unwrap();
        let released = rows(fs::read_to_string(archive.join("scans").join(name)).unwrap());
        assert_includes(&rows(run(peer, &["scan", name, "--json"])), &released, name);
    }
}

async fn opens_whole(name: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/compat/data/f7716fa-{name}.tar.gz"));
    let dir = tempfile::tempdir().unwrap();
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(fs::File::open(path).unwrap()));
    archive.unpack(dir.path()).unwrap();
    fs::rename(dir.path().join("data"), dir.path().join("n1")).unwrap();
    let options = fs::read_to_string(dir.path().join("options")).unwrap();
    let options: Vec<&str> = options.split_whitespace().chain(["--partitions", "16"]).collect();
    let mut peer = peers(1, dir.path(), &options).remove(0);

    // The second start reads whatever the first one converted.
    for _ in 0..2 {
        peer.start();
        peer.ready().await;
        assert_whole(&peer, dir.path());
        peer.kill();
    }
    peer.start();
    peer.ready().await;
    assert_eq!(run(&peer, &["incr", "counters", "{a}total"]).trim(), "3");
}

#[tokio::test]
async fn a_released_sled_directory_opens_whole() {
    opens_whole("sled").await;
}

/// Only under a memory limit do the rows of a small partition go into the database itself.
#[tokio::test]
async fn a_released_sled_directory_with_a_memory_limit_opens_whole() {
    opens_whole("sled-limited").await;
}

#[tokio::test]
async fn a_released_memory_directory_opens_whole() {
    opens_whole("memory").await;
}

#[cfg(feature = "fjall")]
#[tokio::test]
async fn a_released_fjall_directory_opens_whole() {
    opens_whole("fjall").await;
}
