//! `keystead pipeline` and `keystead bench --load pipeline`, against peers that are processes.

use crate::common::process::{Peer, peers};
use crate::common::until;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

/// Runs commands against a grid, from a working directory that the peers do not share.
pub struct Shell {
    pub endpoint: String,
    pub dir: tempfile::TempDir,
}

impl Shell {
    pub fn new(endpoint: &str) -> Shell {
        Shell { endpoint: endpoint.to_owned(), dir: tempfile::tempdir().expect("a directory") }
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).expect("writes");
    }

    /// Starts a command whose arguments are separated by spaces.
    pub fn spawn(&self, line: &str) -> Child {
        let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
        command.args(line.split(' ')).args(["--endpoint", &self.endpoint, "--timeout", "60"]);
        command.current_dir(self.dir.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().expect("the program starts")
    }

    pub fn run(&self, line: &str, input: &str) -> Output {
        let mut child = self.spawn(line);
        child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("writes");
        child.wait_with_output().expect("the program ends")
    }

    pub fn text(&self, line: &str) -> String {
        let output = self.run(line, "");
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{line} --json"))).expect("JSON")
    }

    /// Checks that a command fails with this status and says all of these things, with nothing unescaped.
    pub fn fails(&self, line: &str, status: i32, parts: &[&str]) {
        let output = self.run(line, "");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{line}: {said}");
        assert!(parts.iter().all(|part| said.contains(part)) && !said.contains('\x1b'), "{line}: {said}");
    }

    fn pipelines(&self) -> Vec<Value> {
        self.json("pipeline list")["pipelines"].as_array().expect("a list").clone()
    }
}

async fn grid(count: usize, dir: &Path) -> (Vec<Peer>, Shell) {
    let mut peers = peers(count, dir, &["--partitions", "4"]);
    peers.iter_mut().for_each(Peer::start);
    for peer in &peers {
        peer.ready().await;
    }
    let shell = Shell::new(&peers.iter().map(|peer| peer.address.as_str()).collect::<Vec<_>>().join(","));
    (peers, shell)
}

/// The `row` and `total` of every line that `--output` wrote.
fn totals(dir: &Path) -> BTreeMap<u64, String> {
    let mut totals = BTreeMap::new();
    for file in fs::read_dir(dir).expect("the output").map(|entry| entry.expect("readable").path()) {
        if file.extension().is_some_and(|extension| extension == "csv") {
            for row in csv::Reader::from_path(file).expect("CSV").deserialize::<BTreeMap<String, String>>() {
                let row = row.expect("a row");
                assert!(totals.insert(row["row"].parse().expect("a number"), row["total"].clone()).is_none());
            }
        }
    }
    totals
}

const SALES: &str = "\
Customer,Day,Price,Quantity
7.0,2024-01-01 10:00:00,0.10,3
8,2024-01-02 10:00:00,5,-1
,2024-01-02 11:00:00,99,1
7,2024-01-08 09:59:59,0.20,1
7,2024-01-08 10:00:00,1.25,2
\x1b[2J,2024-03-01 00:00:00,1,1
";
const RUN_SALES: &str = "pipeline run rolling-total sales.csv --key Customer --time Day --amount Price";

#[tokio::test]
async fn a_rolling_total_is_run_queried_and_cancelled_while_a_peer_dies() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut peers, shell) = grid(3, dir.path()).await;
    shell.write("sales.csv", SALES);
    let said = shell.text(&format!("{RUN_SALES} --quantity Quantity --output out --name week"));
    for part in ["week has finished: 6 events", "have no key: 1.", "keystead pipeline state week totals"] {
        assert!(said.contains(part), "{said}");
    }
    let expected = [(1, "0.3"), (2, "-5"), (4, "0.5"), (5, "2.7"), (6, "1")];
    assert_eq!(totals(&shell.dir.path().join("out")), expected.map(|(row, total)| (row, total.to_owned())).into());

    peers[0].kill();
    assert_eq!(shell.text("get week 7"), "2.7\n");
    assert_eq!(shell.json("pipeline state week totals 8"), json!({"key": "8", "value": ["-5"]}));
    let mut all: Vec<String> = shell.text("pipeline state week totals").lines().map(str::to_owned).collect();
    all.sort();
    assert_eq!(all, ["7\t[\"2.7\"]", "8\t[\"-5\"]", "\\u{1b}[2J\t[\"1\"]"]);
    assert_eq!(shell.text("pipeline state week totals --limit 2").lines().count(), 2);
    shell.fails("pipeline state week totals 9", 3, &["KS2003"]);
    shell.fails("pipeline state week nothing 7", 3, &["nothing"]);

    until("complete figures", async || shell.json("pipeline show week")["missing_partitions"] == json!([])).await;
    let shown = shell.json("pipeline show week");
    assert_eq!((&shown["state"], &shown["stages"][1]["events_in"]), (&json!("finished"), &json!(5)), "{shown}");
    let shown = shell.text("pipeline show week");
    assert!(["BACKPRESSURE", "ended", "Plan:", "from rows (keyed)"].iter().all(|part| shown.contains(part)), "{shown}");

    assert_eq!(shell.json("pipeline cancel week")["state"], "cancelled");
    assert_eq!(shell.pipelines(), [] as [Value; 0]);
    assert_eq!(shell.text("get week 7"), "2.7\n", "the map stays");
    shell.fails("pipeline cancel week", 3, &["KS2020", "week"]);
}

#[tokio::test]
async fn wrong_commands_and_bad_rows_say_what_to_do() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_peers, shell) = grid(1, dir.path()).await;
    shell.write("sales.csv", SALES);
    shell.fails("pipeline run nothing", 3, &["KS2002", "nothing"]);
    shell.fails("pipeline run rolling-total", 2, &["needs input"]);
    shell.fails("pipeline run bench --args {", 2, &["not JSON"]);
    shell.fails("pipeline run word-count sales.csv --span 7d", 2, &["span"]);
    shell.fails(&format!("{RUN_SALES} --span 90m"), 2, &["whole number of buckets"]);
    shell.fails(&format!("{RUN_SALES} --option decimal=dot"), 2, &["decimal", "comma"]);
    shell.fails("pipeline show a/b", 2, &["KS1002"]);
    shell.fails("pipeline run rolling-total sales.csv", 1, &["\"Customer\", \"Day\"", "--amount"]);
    shell.fails("pipeline run rolling-total missing.csv", 2, &["no file matches"]);
    assert_eq!(shell.pipelines(), [] as [Value; 0], "a pipeline that read nothing does not keep its name");

    shell.write("sales.csv", &format!("{SALES}8,2024-03-02 00:00:00,\x1b[31mfree,1\n"));
    shell.fails(RUN_SALES, 1, &["sales.csv", "line 8", "Price"]);

    let said = shell.text(&format!("{RUN_SALES} --on-error dead-letter --name lenient"));
    assert!(said.contains("lenient.dead-letters: 1."), "{said}");
    assert_eq!(shell.text("scan lenient.dead-letters").matches("sales.csv").count(), 1);
    shell.fails(&format!("{RUN_SALES} --name lenient"), 1, &["KS2010"]);
}

#[tokio::test]
async fn words_of_a_watched_directory_are_counted_across_a_pause() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_peers, shell) = grid(1, dir.path()).await;
    shell.write("a.txt", "The tea, the TEA;\nand Öl");
    assert_eq!(shell.json("pipeline run word-count *.txt --name once")["state"], "finished");
    assert_eq!([shell.text("get once tea"), shell.text("get once öl")], ["2\n", "1\n"]);

    assert_eq!(shell.json("pipeline run word-count . --watch --detach")["state"], "running");
    until("the first file", async || shell.run("get word-count tea", "").stdout == b"2\n").await;
    assert_eq!(shell.text("pipeline pause word-count"), "word-count is paused\n");
    shell.write("b.txt", "tea");
    assert!(shell.text("pipeline list").contains("paused"));
    assert_eq!(shell.json("pipeline resume word-count")["state"], "running");
    until("the second file", async || shell.run("get word-count tea", "").stdout == b"3\n").await;
    assert_eq!(shell.text("pipeline state word-count counts tea"), "3\n");
}

/// The benchmark's checksum by a plain loop. Each event draws one of the numbers of `users`; a bucket width of `None`
/// is the running sum.
fn checksum(events: u64, users: &[i64], bucket_ms: Option<u64>) -> String {
    let mix = |z: u64| {
        let z = z.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    };
    const DAY: u64 = 86_400_000;
    let mut history = BTreeMap::<u64, Vec<(u64, u64)>>::new();
    let mut checksum = 0_u64;
    for index in 0..events {
        let users = users[(mix(mix(index)) % users.len() as u64) as usize];
        let user = (mix(index) as i64).rem_euclid(users) as u64;
        let time = 1_600_000_000_000 + index * 30 * DAY / events;
        let own = history.entry(user).or_default();
        own.push((time, (mix(index) >> 40) % 10_000));
        let counts = |at: u64| bucket_ms.is_none_or(|width| at / width + 7 * DAY / width > time / width);
        let total: u64 = own.iter().filter(|(at, _)| counts(*at)).map(|(_, amount)| amount).sum();
        checksum = checksum.wrapping_add(mix((user << 32) + total));
    }
    format!("{checksum:016x}")
}

#[tokio::test]
async fn the_task_benchmark_stores_a_window_for_each_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_peers, shell) = grid(1, dir.path()).await;
    let shown = shell.json("bench --load task --ops 500 --keys 5 --buckets 3");
    assert_eq!((&shown["ops"], &shown["errors"], &shown["buckets"]), (&json!(500), &json!(0), &json!(3)), "{shown}");
    assert_eq!(shell.json("size bench-totals")["entries"], 5);
    let paced = shell.json("bench --load task --ops 50 --keys 5 --buckets 3 --rate 500");
    assert_eq!((&paced["ops"], &paced["errors"]), (&json!(50), &json!(0)), "{paced}");
    shell.fails("bench --load task --reads 5", 2, &["--reads applies only to --load map"]);
    shell.fails("bench --rate 5 --concurrency 5", 2, &["cannot be used with"]);
    shell.fails("bench --buckets 5", 2, &["--buckets applies only to --load task"]);
}

#[tokio::test]
async fn the_benchmark_has_the_checksum_of_a_plain_loop_and_leaves_nothing_behind() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_peers, shell) = grid(1, dir.path()).await;
    for (option, bucket_ms) in [("", Some(86_400_000)), (" --total hourly", Some(3_600_000)), (" --total sum", None)] {
        let shown = shell.json(&format!("bench --load pipeline --ops 20000 --keys 300{option}"));
        assert_eq!(shown["checksum"], checksum(20_000, &[300], bucket_ms), "{shown}");
        assert_eq!((&shown["ops"], &shown["latency_samples"]), (&json!(20_000), &json!(5)), "{shown}");
        assert!(shown["ops_per_second"].is_number() && shown["p99_us"].is_number(), "{shown}");
    }

    let skewed = shell.json("bench --load pipeline --ops 2000 --keys 20 --total sum --skewed");
    assert_eq!(skewed["checksum"], checksum(2_000, &[20, 10, 5, 2, 1], None), "{skewed}");

    let endless = shell.spawn("bench --load pipeline --ops 1000000000 --rate 1000");
    until("the launch", async || !shell.pipelines().is_empty()).await;
    assert!(Command::new("kill").args(["-INT", &endless.id().to_string()]).status().expect("signals").success());
    let output = endless.wait_with_output().expect("ends");
    assert!(String::from_utf8_lossy(&output.stderr).contains("stopped by Ctrl-C"), "{output:?}");
    assert_eq!(shell.pipelines(), [] as [Value; 0]);
}
