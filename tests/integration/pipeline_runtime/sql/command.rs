//! `keystead sql`: scripts, formats, the example, and the shell on a terminal.

use super::{TICKS, numbers};
use crate::pipeline_runtime::peers::Peers;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::{Command, Output, Stdio};
use tokio::io::{AsyncBufReadExt, BufReader};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn local(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    command.args(["sql", "--local"]).args(arguments).current_dir(ROOT).stdin(Stdio::null()).output().expect("starts")
}

fn printed(arguments: &[&str]) -> String {
    let output = local(arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn the_example_sums_each_hour() {
    let mut expected = BTreeMap::<(String, String), (u32, u32)>::new();
    for line in std::fs::read_to_string(format!("{ROOT}/examples/sql/orders.csv")).expect("the file").lines().skip(1) {
        let [time, item, amount] = line.split(',').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let (orders, cents) = expected.entry((format!("{}:00:00.000", &time[..13]), item.to_owned())).or_default();
        *orders += 1;
        *cents += amount.replace('.', "").parse::<u32>().expect("a number");
    }
    let line = |((hour, item), (orders, cents)): ((String, String), (u32, u32))| {
        format!(
            r#"{{"window_start":"{hour}","item":"{item}","orders":{orders},"revenue":"{}.{:02}"}}"#,
            cents / 100,
            cents % 100
        )
    };
    let output = printed(&["-f", "examples/sql/revenue.sql", "--format", "jsonl"]);
    let mut lines: Vec<&str> = output.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, expected.into_iter().map(line).collect::<Vec<_>>());
}

#[test]
fn text_stays_text_in_every_format() {
    let query = "SELECT '=1+1' AS `@a`, 'x\u{1b}[2J' AS b, -2.50 AS c, CAST(NULL AS INT) AS d";
    assert_eq!(printed(&["-e", query]), "@a    b               c     d\n=1+1  x\\u{1b}[2J  -2.50  NULL\n");
    assert_eq!(
        printed(&["-e", query, "--format", "csv"]),
        "\"@a\",\"b\",\"c\",\"d\"\n\"'=1+1\",\"x\u{1b}[2J\",-2.50,\n"
    );
    assert_eq!(
        printed(&["-e", query, "--json"]),
        "{\"@a\":\"=1+1\",\"b\":\"x\\u001b[2J\",\"c\":\"-2.50\",\"d\":null}\n"
    );
}

#[test]
fn changes_are_marked_unless_only_the_final_result_is_wanted() {
    let script = numbers(3) + "SELECT SUM(id) AS total FROM numbers";
    assert_eq!(printed(&["-e", &script, "--format", "jsonl", "--final"]), "{\"total\":6}\n");
    let last: Value =
        serde_json::from_str(printed(&["-e", &script, "--json"]).lines().last().expect("a line")).expect("JSON");
    assert!(last == json!({ "__op": "+I", "total": 6 }) || last == json!({ "__op": "+U", "total": 6 }), "{last}");
    let endless = local(&["-e", &format!("{TICKS} SELECT * FROM ticks"), "--final", "--json"]);
    let error: Value = serde_json::from_slice(&endless.stderr).expect("JSON");
    assert_eq!((endless.status.code(), &error["error"]["code"]), (Some(2), &json!("KS1001")));
}

#[test]
fn a_local_script_waits_for_its_inserts() {
    let dir = tempfile::tempdir().expect("a directory");
    let sink = format!(
        "CREATE TABLE copy (id BIGINT) WITH ('connector' = 'filesystem', 'path' = '{}', 'format' = 'json');
         INSERT INTO copy SELECT id FROM numbers",
        dir.path().display()
    );
    assert_eq!(printed(&["-e", &(numbers(500) + &sink)]), "");
    let files = std::fs::read_dir(dir.path())
        .expect("listed")
        .flatten()
        .filter(|file| !file.file_name().to_string_lossy().starts_with(['.', '_']));
    assert_eq!(
        files.map(|file| std::fs::read_to_string(file.path()).expect("text").lines().count()).sum::<usize>(),
        500
    );
}

#[test]
fn the_shell_edits_shows_live_results_and_keeps_history() {
    let home = tempfile::tempdir().expect("a directory");
    let mut command = Command::new("python3");
    command.arg(format!("{ROOT}/tests/integration/pipeline_runtime/sql/shell.py")).arg(env!("CARGO_BIN_EXE_keystead"));
    let output = command.env("HOME", home.path()).env("XDG_DATA_HOME", home.path()).env("TERM", "xterm").output();
    if !keystead_testkit::require("python", output.is_ok()) {
        return;
    }
    let output = output.expect("python3 runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_survives_a_pause_of_its_peer() {
    let peers = Peers::start(1, |builder| builder).await;
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_keystead"));
    let script = format!("{TICKS} SELECT * FROM ticks");
    command.args(["sql", "--format", "jsonl", "--endpoint", peers.grid(0).address(), "-e", &script]);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("starts");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    lines.next_line().await.expect("reads").expect("a first row");
    let frozen = peers.freeze(0);
    keystead::clock::sleep(std::time::Duration::from_secs(6)).await;
    drop(frozen);
    for _ in 0..200 {
        lines.next_line().await.expect("reads").expect("the query continues");
    }
}
