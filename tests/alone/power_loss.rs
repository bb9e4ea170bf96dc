//! Checks that acknowledged writes survive a power loss with every real backend.
//!
//! A peer runs in a child process on a loop-mounted ext4 image. It is killed at an arbitrary moment or at a failpoint
//! inside a checkpoint, a compaction, a split or a merge. A copy of the image then holds only the data that reached the device, and the
//! next run starts from that copy. Needs root; run with
//! `cargo test --features fjall,failpoints --test alone -- --ignored power_loss`.

// The test drives real processes in real time.
#![allow(clippy::disallowed_methods, clippy::expect_used)]

use keystead::config::NodeConfig;
use keystead::types::{KeyCodec, Value, ValueCodec};
use keystead::{Client, Grid};
use keystead_node::NodeSettings;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Environment variable that passes the backend, memory limit, run number and data directory to the child process.
const CHILD: &str = "KEYSTEAD_TEST_POWER_LOSS";
const WRITERS: u64 = 8;
const KEYS: u64 = 1200;
/// Large enough for sled to use blobs; all values together exceed the memory limit.
const VALUE_BYTES: usize = 20_000;
const MEMORY_LIMIT: u64 = 16 << 20;
/// Under this limit, partitions move to disk at once.
const ON_DISK_LIMIT: u64 = 32 << 20;
/// Number of runs that are killed at an arbitrary moment.
const ARBITRARY_CUTS: usize = 5;
/// Timeout of the child process, so that the test cannot hang.
const LIFETIME: Duration = Duration::from_secs(120);
const STEPS_OF_A_CHANGE: [&str; 5] = [
    "repartition-piece",
    "repartition-before-seal",
    "repartition-after-seal",
    "repartition-before-commit",
    "repartition-after-commit",
];

fn value(key: u64, version: u64) -> String {
    let mut text = format!("{version:020}");
    let mut state = key << 40 | version;
    while text.len() < VALUE_BYTES {
        state = state.wrapping_mul(0x9E37_79B9_7F4A_7C15).wrapping_add(1);
        // Not trivially compressible, and cheap to generate in a debug build.
        text.push_str(&format!("{state:016x}").repeat(4));
    }
    text
}

async fn settled(client: &Client) {
    while !client.partitioning().await.expect("answers").is_settled() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Arms the failpoint that the parent process has chosen, and starts the change of partitions that reaches it.
#[cfg(feature = "failpoints")]
async fn provoke(client: &Client) {
    let Ok(point) = std::env::var(format!("{CHILD}_AT")) else { return };
    let count = std::env::var(format!("{CHILD}_PARTITIONS")).ok().map(|count| count.parse().expect("a number"));
    // Of a change's steps, only the pieces repeat.
    let is_repeated = count.is_none() || point == STEPS_OF_A_CHANGE[0];
    keystead_base::failpoint::arm(&point, if is_repeated { "2*off->return(crash)" } else { "return(crash)" })
        .expect("armed");
    if let Some(count) = count {
        client.set_partitions(count).await.expect("begins");
    }
}

/// One run of the peer: prints the recovered entries, then writes until it is killed, printing each acknowledgement.
async fn live(task: &str) {
    let [backend, limit, life, data] = task.splitn(4, ' ').collect::<Vec<_>>()[..] else { panic!("{task}") };
    let config = NodeConfig {
        listen: "127.0.0.1:0".to_owned(),
        data: data.into(),
        partitions: 2,
        replicas: 1,
        backend: backend.parse().expect("a backend"),
        memory_limit: limit.parse().ok(),
        ..NodeConfig::default()
    };
    // Checkpoint often and purge the log immediately, so that the backend has the only copy.
    let is_on_disk = limit == ON_DISK_LIMIT.to_string();
    let eager = move |settings: &mut NodeSettings| {
        settings.memory.evict_above = is_on_disk.then_some(0);
        settings.housekeeping.checkpoint_bytes = 256 << 10;
        settings.housekeeping.replay_bytes = 0;
        settings.housekeeping.keep_entries = 0;
        settings.housekeeping.period = Duration::from_millis(20);
        settings.log.segment_bytes = 2 << 20;
        // Otherwise the meta group's entries keep the first segment until half a gigabyte has been written.
        settings.log.slack_bytes = 16 << 20;
    };
    let peer = Grid::builder().config(config).adjust(eager).start().await.expect("starts");
    peer.wait_ready(LIFETIME).await.expect("serves");
    let client = peer.client().await.expect("connects");
    let life: u64 = life.parse().expect("a number");
    if life == 0 {
        client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    }
    // A change that was cut short ends first, so that its result is checked.
    settled(&client).await;
    for key in 0..KEYS {
        let Some(entry) = client.get("m", key.to_string()).await.expect("reads") else { continue };
        let version = String::from_utf8_lossy(&entry.value.data[..20]).parse().expect("a version");
        assert!(entry.value.data == value(key, version).as_bytes(), "key {key} has a value that was never written");
        println!("\nfound {key} {version}");
    }
    println!("\nverified");
    let write = async |writer: u64| {
        for count in 0..u64::MAX {
            // Each run starts at different keys, so that most rows are older than the log.
            let (key, version) = ((life * 37 + count) * WRITERS % KEYS + writer, life * 1_000_000 + count);
            if client.put("m", key.to_string(), Value::utf8(value(key, version))).await.is_ok() {
                println!("acknowledged {key} {version}");
            }
        }
    };
    #[cfg(feature = "failpoints")]
    provoke(&client).await;
    futures::future::join_all((0..WRITERS).map(write)).await;
}

/// Entry point of the child process, not a test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the child process of the power-loss tests"]
async fn child() {
    if let Ok(task) = std::env::var(CHILD) {
        tokio::time::timeout(LIFETIME, live(&task)).await.expect("is killed in time");
    }
}

fn run(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
        false => Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// An ext4 image, mounted.
struct Image {
    file: PathBuf,
    mount: PathBuf,
}

impl Image {
    fn create(dir: &Path) -> Result<Image, String> {
        let image = Image { file: dir.join("disk"), mount: dir.join("mount") };
        std::fs::create_dir(&image.mount).expect("created");
        File::create(&image.file).and_then(|file| file.set_len(1 << 30)).expect("created");
        run(Command::new("mkfs.ext4").arg("-q").arg(&image.file))?;
        image.mount().map(|()| image)
    }

    /// Without periodic journal commits, which would hide missing syncs.
    fn mount(&self) -> Result<(), String> {
        run(Command::new("mount").args(["-o", "loop,commit=600,noinit_itable"]).arg(&self.file).arg(&self.mount))
            .map(drop)
    }

    /// Discards all data that has not reached the device. With `journal` the file system first commits its metadata, as
    /// it may at any time: removals are then durable although unsynced data is not.
    fn lose_power(&self, journal: bool) {
        if journal {
            let mut other = File::create(self.mount.join("other")).expect("created");
            other.write_all(b"other").and_then(|()| other.sync_all()).expect("synced");
        }
        let (copy, changed) = (self.file.with_extension("copy"), || self.file.metadata()?.modified());
        // A copy taken while the kernel writes back would show a state that the device never had.
        let steady = (0..20).any(|_| {
            let before = changed().expect("known");
            run(Command::new("cp").arg("--sparse=always").arg(&self.file).arg(&copy)).expect("copied");
            changed().expect("known") == before
        });
        assert!(steady, "the image keeps changing");
        run(Command::new("umount").arg(&self.mount)).expect("unmounted");
        std::fs::rename(&copy, &self.file).expect("renamed");
        self.mount().expect("mounted");
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        drop(run(Command::new("umount").arg(&self.mount)));
    }
}

/// When a run is killed.
#[derive(Clone, Copy, Debug)]
enum Cut {
    AfterWrites(u64),
    At(&'static str),
    /// At a step of the change to this many partitions.
    InChange(&'static str, u32),
}

/// Runs the peer once, checks the recovered entries against `acknowledged`, and adds the newly acknowledged writes.
fn one_life(task: &str, cut: Cut, acknowledged: &mut BTreeMap<u64, u64>) {
    let mut command = Command::new(std::env::current_exe().expect("this test"));
    command.args(["--exact", "power_loss::child", "--ignored", "--nocapture"]).env(CHILD, task);
    if let Cut::At(point) | Cut::InChange(point, _) = cut {
        command.env(format!("{CHILD}_AT"), point);
    }
    if let Cut::InChange(_, count) = cut {
        command.env(format!("{CHILD}_PARTITIONS"), count.to_string());
    }
    let said = tempfile::NamedTempFile::new().expect("a file");
    let mut child = command.stdout(Stdio::piped()).stderr(said.reopen().expect("opened")).spawn().expect("starts");
    let (mut found, mut lost, mut writes) = (BTreeMap::new(), None, 0);
    for line in BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok) {
        let number = |text: &str| text.parse::<u64>().expect("a number");
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["found", key, version] => drop(found.insert(number(key), number(version))),
            ["verified"] => {
                lost = Some(acknowledged.iter().filter(|(key, version)| found.get(*key) < Some(*version)).count());
            }
            ["acknowledged", key, version] => {
                acknowledged.insert(number(key), number(version));
                writes += 1;
            }
            _ => {}
        }
        if lost.is_some() && matches!(cut, Cut::AfterWrites(most) if writes >= most) {
            child.kill().expect("killed");
        }
    }
    child.wait().expect("ended");
    let said = std::fs::read_to_string(said.path()).expect("read");
    assert_eq!(lost, Some(0), "{task}: acknowledged writes were lost, or the peer does not serve: {said}");
    match cut {
        Cut::AfterWrites(most) => assert!(writes >= most, "{task}: the peer exited unexpectedly: {said}"),
        Cut::At(point) | Cut::InChange(point, _) => {
            assert!(said.contains(&format!("failpoint {point}")), "{task}: {point} not reached: {said}")
        }
    }
}

fn survives(backend: &str, limit: Option<u64>, points: &[&'static str]) {
    let _alone = crate::alone();
    let dir = tempfile::tempdir().expect("a directory");
    let image = Image::create(dir.path()).inspect_err(|why| eprintln!("cannot mount a loop device: {why}"));
    if !keystead_testkit::require("loop-device", image.is_ok()) {
        return;
    }
    let image = image.expect("mounted");
    let mut random = StdRng::seed_from_u64(1);
    let mut cuts = vec![Cut::AfterWrites(KEYS)];
    cuts.extend((0..ARBITRARY_CUTS).map(|_| Cut::AfterWrites(random.random_range(50..KEYS / 2))));
    if cfg!(feature = "failpoints") {
        let checkpoint = if limit == Some(ON_DISK_LIMIT) { "tree-before-rename" } else { "checkpoint-after-rows" };
        cuts.extend([checkpoint, "segment-after-remove"].iter().chain(points).map(|point| Cut::At(point)));
        if limit == Some(ON_DISK_LIMIT) {
            // The children of a split or merge begin in RAM.
            cuts.extend([Cut::InChange("tree-before-first-flush", 4), Cut::InChange("tree-before-first-flush", 2)]);
        }
        // A split of the two partitions, and their merge.
        cuts.extend(STEPS_OF_A_CHANGE.iter().flat_map(|step| [4, 2].map(|count| Cut::InChange(step, count))));
    }
    cuts.push(Cut::AfterWrites(0));
    let (limit, mut acknowledged) = (limit.map_or("none".to_owned(), |bytes| bytes.to_string()), BTreeMap::new());
    for (life, cut) in cuts.into_iter().enumerate() {
        one_life(&format!("{backend} {limit} {life} {}", image.mount.join("data").display()), cut, &mut acknowledged);
        image.lose_power(life % 2 == 1);
    }
}

const FILE_POINTS: &[&str] = &["file-before-trailer", "file-before-rename", "file-before-sync-dir"];

#[test]
#[ignore = "mounts a loop device"]
fn sled_under_a_memory_limit() {
    let points =
        ["run-before-rename", "run-before-sync-dir", "run-after-merge", "sled-before-meta", "sled-before-flush"];
    survives("sled", Some(MEMORY_LIMIT), &points);
}

#[test]
#[ignore = "mounts a loop device"]
fn partitions_on_disk() {
    survives("sled", Some(ON_DISK_LIMIT), &["tree-before-sync-dir", "tree-after-merge"]);
}

#[test]
#[ignore = "mounts a loop device"]
fn sled_without_a_limit() {
    survives("sled", None, FILE_POINTS);
}

#[test]
#[ignore = "mounts a loop device"]
fn memory() {
    survives("memory", None, FILE_POINTS);
}

#[cfg(feature = "fjall")]
#[test]
#[ignore = "mounts a loop device"]
fn fjall_under_a_memory_limit() {
    survives("fjall", Some(MEMORY_LIMIT), &[]);
}
