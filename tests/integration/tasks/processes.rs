//! Peers as processes: word counts stay correct while a peer is killed, through both the client and the command line.

use crate::common::{TIMEOUT, addresses, free_ports};
use crate::tasks::scatters::{check, counted, fill_texts, texts};
use keystead::client::{Client, ClientConfig};
use keystead::clock;
use keystead::compute::word_count;
use keystead::error::Result;
use keystead_testkit::{PeerProcess, StartOptions};
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

fn start(seeds: &[String], at: usize, dir: &Path) -> PeerProcess {
    let name = format!("n{}", at + 1);
    let data = dir.join(&name);
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    StartOptions { name: Some(&name), listen: &seeds[at], http: None, seeds, data: &data }.apply(&mut command);
    PeerProcess::spawn(command.args(["--partitions", "16"]), &data.with_extension("log")).expect("a peer starts")
}

async fn eventually<T, F: Future<Output = Result<T>>>(what: &str, attempt: impl Fn() -> F) -> T {
    let until = clock::Instant::now() + TIMEOUT;
    loop {
        match attempt().await {
            Ok(done) => return done,
            Err(error) => assert!(clock::Instant::now() < until, "{what}: {error}"),
        }
        clock::sleep(Duration::from_millis(50)).await;
    }
}

fn keystead(endpoint: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    command.args(arguments).args(["--endpoint", endpoint]).output().expect("runs")
}

fn out(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn words_are_counted_right_though_a_peer_is_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = addresses(&free_ports(3));
    let mut peers: Vec<PeerProcess> = (0..3).map(|at| start(&seeds, at, dir.path())).collect();
    let client = eventually("connects", || Client::connect(seeds.clone(), ClientConfig::default())).await;
    eventually("the grid", || async {
        client.partitions().await.and_then(|partitions| {
            let led = partitions.len() == 16 && partitions.iter().all(|partition| partition.leader.is_some());
            led.then_some(()).ok_or_else(|| keystead::error::Error::internal("not led yet"))
        })
    })
    .await;
    let texts = texts(400);
    fill_texts(&client, &texts).await;
    let expected = counted(&texts);
    let input = word_count::Input { map: "texts".into(), top: 20, into: None };

    // Keep counting while a peer is killed; every result must be correct.
    let counted_once = tokio::sync::Notify::new();
    let counting = async {
        let mut right = 0;
        let until = clock::Instant::now() + Duration::from_secs(4);
        while clock::Instant::now() < until {
            let output: word_count::Output = client.scatter_typed(word_count::NAME, &input).await.expect("counts");
            check(&output, &expected);
            right += 1;
            counted_once.notify_one();
        }
        right
    };
    let killing = async {
        counted_once.notified().await;
        peers[1].start_kill();
    };
    let (right, ()) = tokio::join!(counting, killing);
    assert!(right >= 2, "only {right} counts in all that time");

    // The same from the command line.
    let shown = keystead(&seeds[0], &["word-count", "texts", "--top", "1", "--into", "counts"]);
    assert!(shown.status.success(), "{shown:?}");
    let (word, count) = expected.iter().max_by_key(|(_, count)| **count).expect("a word");
    assert!(out(&shown).contains(word) && out(&shown).contains(&count.to_string()), "{shown:?}");
    let top = keystead(&seeds[2], &["top-k", "counts", "--k", "1", "--json"]);
    assert!(out(&top).contains(&format!("\"value\":{count}")), "{top:?}");
    let broadcast = keystead(&seeds[0], &["broadcast", "count-entries", "--payload", "{\"map\":\"texts\"}", "--json"]);
    let lines = out(&broadcast);
    let entries = lines.lines().map(|line| {
        let answer: serde_json::Value = serde_json::from_str(line).expect("JSON");
        answer["answer"]["entries"].as_u64().expect("a count")
    });
    assert_eq!(entries.sum::<u64>(), 400);
    let wrong = keystead(&seeds[0], &["scatter", "top-k", "--payload", "{\"map\":\"counts\",\"k\":\"x\"}"]);
    let said = String::from_utf8_lossy(&wrong.stderr).into_owned();
    assert!(wrong.status.code() == Some(1) && said.contains("KS4005") && said.contains("field \"k\""), "{said}");
    let unknown = keystead(&seeds[0], &["job", "status", "5"]);
    assert_eq!(unknown.status.code(), Some(3), "{unknown:?}");
    assert!(keystead(&seeds[0], &["jobs"]).status.success());
}
