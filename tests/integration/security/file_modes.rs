//! Other users of the host can read nothing that a peer stores.

use crate::common::process::{Peer, keystead, peers};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const VALUE: &str = "a private value";

fn run(peer: &Peer, arguments: &[&str]) {
    let output = keystead(&[&peer.address], &[arguments, &["--timeout", "60"]].concat());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn children(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// The files at or below a path that any user can reach and read.
fn readable_by_all(path: &Path) -> Vec<PathBuf> {
    let metadata = fs::metadata(path).unwrap();
    let others = metadata.permissions().mode() & 0o007;
    if others == 0 {
        Vec::new()
    } else if metadata.is_dir() {
        children(path).iter().flat_map(|child| readable_by_all(child)).collect()
    } else {
        vec![path.to_owned()]
    }
}

fn open_to_all(path: &Path) {
    fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    if path.is_dir() {
        children(path).iter().for_each(|child| open_to_all(child));
    }
}

#[tokio::test]
async fn data_and_backups_are_private_and_data_that_was_open_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let mut peer = peers(1, dir.path(), &["--partitions", "1"]).remove(0);
    let (data, backup) = (dir.path().join(&peer.name), dir.path().join("backup"));
    peer.start();
    peer.ready().await;
    run(&peer, &["put", "m", "k", VALUE]);
    run(&peer, &["backup", backup.to_str().unwrap()]);
    assert_eq!(readable_by_all(&data), Vec::<PathBuf>::new());
    assert_eq!(readable_by_all(&backup), Vec::<PathBuf>::new());

    peer.kill();
    let is_exposed = || {
        let has_value = |file: &PathBuf| String::from_utf8_lossy(&fs::read(file).unwrap()).contains(VALUE);
        readable_by_all(&data).iter().any(has_value)
    };
    open_to_all(&data);
    assert!(is_exposed());
    peer.start();
    peer.ready().await;
    assert!(!is_exposed());
}
