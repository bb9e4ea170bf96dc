//! Savepoints that are damaged, or do not fit the code, launch nothing.

use super::{has_taken, state, text};
use crate::pipeline_runtime::peers::Peers;
use keystead::GridBuilder;
use keystead::error::Code;
use keystead::stream::*;
use serde_json::json;
use std::fs;

/// Stores each key's last event, converted.
struct Last<V>(ValueState<V>, fn(u64) -> V);

impl<V: Data> KeyedProcess<u64, u64> for Last<V> {
    type Out = u64;

    fn on_event(&mut self, event: u64, cx: &mut Keyed<u64, u64>) -> Result<()> {
        self.0.set(cx, self.1(event));
        Ok(())
    }
}

fn versions(builder: GridBuilder) -> GridBuilder {
    builder.partitions(2).pipeline("last", |p, version: String| {
        let keyed = p.push::<u64>("in").key_by(|event| *event);
        match version.as_str() {
            "numbers" => keyed.process("last", |state| Last(state.value("event"), |event| event)),
            "renamed" => keyed.process("other", |state| Last(state.value("event"), |event| event)),
            _ => keyed.process("last", |state| Last(state.value("event"), |event| event.to_string())),
        };
        if version == "migrated" {
            p.migrate_state("last", "event", 1, |event: u64| format!("was {event}"));
        }
    })
}

#[tokio::test]
async fn damaged_and_unfit_savepoints_are_refused_before_the_start() {
    let store = tempfile::tempdir().expect("a directory");
    let directory = Some(text(store.path()));
    let peers = Peers::start(1, versions).await;
    let pipelines = peers.client().await.pipelines();
    let running = pipelines.launch("last", "numbers").await.expect("launches");
    let mut pusher = running.pusher("in", "test");
    pusher.send(&7).await.expect("takes");
    pusher.flush().await.expect("commits");
    has_taken(&running, "last", 1).await;
    assert_eq!(running.savepoint(None).await.expect_err("no directory").code, Code::InvalidRequest);
    let saved = running.savepoint(directory).await.expect("saves");
    let restore = |version: &str| Restore::from_savepoint(&saved.url).name(version).kind("last", json!(version));
    let refused = async |restore: Restore, code: Code, says: &str| {
        let error = pipelines.restore(&restore).await.expect_err(says);
        assert!(error.code == code && error.what.contains(says), "{error}");
        assert_eq!(pipelines.list().await.expect("lists").len(), 1, "{error}");
    };
    refused(Restore::from_savepoint(&saved.url), Code::ConditionFailed, "exists already").await;
    refused(restore("renamed"), Code::InvalidRequest, "lacks: last/event").await;
    refused(restore("text"), Code::InvalidRequest, "state last/event does not fit").await;

    let folder = std::path::Path::new(saved.url.strip_prefix("file://").expect("a file URL"));
    let files: Vec<_> = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("a file").path()).collect();
    assert!(files.len() >= 3, "{files:?}");
    for file in files {
        let (whole, is_metadata) = (fs::read(&file).expect("reads"), file.ends_with("_metadata"));
        let mut flipped = whole.clone();
        flipped[whole.len() / 2] ^= 4;
        for damaged in [&flipped[..], &whole[..whole.len() - 1], &[]] {
            fs::write(&file, damaged).expect("writes");
            refused(restore("numbers"), Code::CorruptRow, "damaged").await;
        }
        assert_eq!(pipelines.savepoint(&saved.url, true).await.expect_err("damaged").code, Code::CorruptRow);
        fs::remove_file(&file).expect("removes");
        match is_metadata {
            true => refused(restore("numbers"), Code::NoSuchJob, "no complete savepoint").await,
            false => refused(restore("numbers"), Code::CorruptRow, "is missing").await,
        }
        assert_eq!(pipelines.savepoints(directory).await.expect("lists")[0].problem.is_some(), is_metadata);
        fs::write(&file, whole).expect("writes");
    }

    let migrated = pipelines.restore(&restore("migrated")).await.expect("restores");
    pipelines.restore(&restore("migrated")).await.expect("restoring twice is restoring once");
    assert_eq!(state::<u64, String>(&migrated, "last").await, [(7, "was 7".to_owned())].into());
    let emptied = pipelines.restore(&restore("renamed").allow_non_restored_state(true)).await.expect("restores");
    assert_eq!((state::<u64, u64>(&emptied, "other").await.len(), pusher.committed().await), (0, Ok(1)));

    fs::write(folder.join("notes.txt"), "not ours").expect("writes");
    assert_eq!(pipelines.dispose_savepoint(&saved.url).await, Ok(saved.clone()));
    assert_eq!(fs::read_dir(folder).expect("a folder").count(), 1);
    assert_eq!(pipelines.dispose_savepoint(&saved.url).await.expect_err("gone").code, Code::NoSuchJob);
}
