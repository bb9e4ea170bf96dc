//! `keystead restore`, `savepoint`, `pipeline stop`, `pipeline checkpoints` and `pipeline run --from-savepoint`.

use crate::common::process::peers;
use crate::common::until;
use crate::pipelines::commands::Shell;
use serde_json::json;

#[tokio::test]
async fn a_word_count_is_stopped_and_continues_on_another_grid() {
    let dir = tempfile::tempdir().expect("a directory");
    let (config, store) = (dir.path().join("keystead.toml"), dir.path().join("store"));
    std::fs::write(&config, format!("savepoint_dir = {store:?}")).expect("writes");
    let start = async |name: &str, partitions| {
        std::fs::create_dir(dir.path().join(name)).expect("a directory");
        let options = ["--partitions", partitions, "--config", config.to_str().expect("UTF-8")];
        let mut peer = peers(1, &dir.path().join(name), &options).remove(0);
        peer.start();
        peer.ready().await;
        peer
    };
    let first = start("first", "4").await;
    let mut shell = Shell::new(&first.address);
    let has_counted = async |shell: &Shell, count: &str| {
        until("the count", async || {
            shell.run("pipeline state words counts to", "").stdout.trim_ascii() == count.as_bytes()
        })
        .await;
    };
    shell.write("a.txt", "to be or not to be\n");
    shell.text("pipeline run word-count *.txt --watch --name words --detach");
    has_counted(&shell, "2").await;
    shell.fails("savepoint create nothing", 3, &["no pipeline"]);
    shell.fails("savepoint create words ftp://host/dir", 2, &["no store for ftp://"]);
    shell.fails("pipeline checkpoints words --every 1ms", 2, &["100 ms"]);
    let live = shell.text("savepoint create words here");
    assert!(live.starts_with(&format!("file://{}/here/savepoint-words-", shell.dir.path().display())), "{live}");
    assert!(shell.text(&format!("savepoint show {} --verify", live.trim())).contains("State counts/"));
    assert_eq!(shell.json("pipeline checkpoints words --every 1h --keep 2")["checkpoints"]["keep"], 2);
    assert_eq!(shell.json("pipeline checkpoints words --off")["checkpoints"], json!(null));
    let stopped = shell.json("pipeline stop words --savepoint");
    let url = stopped["url"].as_str().expect("a URL");
    assert_eq!(shell.json("pipeline list")["pipelines"], json!([]));
    drop(first);

    let second = start("second", "3").await;
    shell.endpoint.clone_from(&second.address);
    assert!(shell.json("savepoint list")["savepoints"].as_array().expect("a list").contains(&stopped));
    shell.fails("pipeline run --from-savepoint nowhere", 3, &["no complete savepoint"]);
    shell.fails(&format!("pipeline run rolling-total a.txt --from-savepoint {url}"), 2, &["counts/", "--allow-non"]);
    assert_eq!(shell.json(&format!("pipeline run --from-savepoint {url} --detach"))["restored_from"], url);
    shell.text(&format!("savepoint dispose {url}"));
    shell.write("b.txt", "to the end\n");
    has_counted(&shell, "3").await;
    assert!(!shell.text("savepoint list").contains(url));
}

#[tokio::test]
async fn a_restore_and_a_small_map_limit_come_with_warnings() {
    let (dir, store) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    let mut peer = peers(1, dir.path(), &["--partitions", "4"]).remove(0);
    peer.start();
    peer.ready().await;
    let shell = Shell::new(&peer.address);
    let warning = |line: &str| String::from_utf8_lossy(&shell.run(line, "").stderr).into_owned();
    shell.text(&format!("backup {}", store.path().display()));
    let said = warning(&format!("restore {}", store.path().display()));
    assert!(said.contains("holds no users"), "{said}");
    let said = warning("create-map small --max-entries 10");
    assert!(said.contains("full at between 3 and 12"), "{said}");
}
