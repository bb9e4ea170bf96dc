//! Runs every example that `cargo test` builds and checks its output. `python.rs` runs the Python examples and the peer
//! they connect to.

use std::path::PathBuf;
use std::process::Command;

/// Runs an example and returns its standard output.
fn run(name: &str) -> String {
    let mut path = PathBuf::from(env!("CARGO_BIN_EXE_keystead"));
    path.pop();
    path.push("examples");
    path.push(format!("{name}{}", std::env::consts::EXE_SUFFIX));
    assert!(path.exists(), "{} is missing: `cargo build --examples` makes it", path.display());
    let run = Command::new(&path).output().expect("the example starts");
    let (out, errors) = (String::from_utf8_lossy(&run.stdout), String::from_utf8_lossy(&run.stderr));
    assert!(run.status.success(), "{name}: {}\n{out}{errors}", run.status);
    out.into_owned()
}

/// Asserts that the output contains these lines in this order.
fn check(name: &str, lines: &[&str]) {
    let printed = run(name);
    let mut rest = printed.lines();
    for line in lines {
        assert!(rest.any(|printed| printed.contains(line)), "{name} did not print {line:?} in its place:\n{printed}");
    }
}

#[test]
fn typed_map() {
    let order = "order 42: Some(Order { item: \"mug\", pieces: 3 })";
    let later = "order 42: Some(LaterOrder { item: \"mug\", pieces: 4, gift: true })";
    let lines = ["listening on 127.0.0.1:", order, "written again: false", later, "deleted: true", "order 42: None"];
    check("typed_map", &lines);
}

#[test]
fn affinity_task() {
    check(
        "affinity_task",
        &[
            "left: 700, saved: Some(300)",
            "refused: KS4001: too-little: {anna}:current holds only 700",
            "saved: Some(300)",
        ],
    );
}

#[test]
fn grpc_client() {
    let lines =
        ["member n1 at 127.0.0.1:", "written at revision", "order 42 is open", "{\"total\":250}", "refused: KS2001"];
    check("grpc_client", &lines);
}

#[test]
fn word_count() {
    let lines = ["14 words, 8 different", "the: 5", "rain: 2", "roof: 2", "street is counted: true"];
    check("word_count", &lines);
}

#[test]
fn top_k() {
    let lines = [
        "largest totals: Int(96), Int(92), Int(85)",
        "mean: 48.5",
        "refused: KS4005: the payload is not what the task takes: it is the number 7, and must be text (task mean); \
         send a payload such as \"orders\"",
    ];
    check("top_k", &lines);
}

/// Asserts that the example prints exactly these lines.
fn check_all(name: &str, lines: &[&str]) {
    assert_eq!(run(name).lines().collect::<Vec<_>>(), lines);
}

#[test]
fn average_of_two() {
    let lines = [
        "average: Some((\"boiler\", 4.0))",
        "waiting for a second reading: Some(7.0)",
        "average: Some((\"boiler\", 5.5))",
        "waiting for a second reading: None",
        "the pipeline is running",
    ];
    check_all("average_of_two", &lines);
}

#[test]
fn buffering_sink() {
    let writes = ["bulk write: [1, 2, 3, 4]", "bulk write: [5, 6, 7, 8]", "bulk write: [9, 10]"];
    check_all("buffering_sink", &[writes, ["numbers: 10 in", "buffer: 10 in", "writer: 3 in"]].concat());
}

#[test]
fn card_fraud() {
    let printed = run("card_fraud");
    let mut lines: Vec<&str> = printed.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["block anna: 3 test payments, then 89900 cents", "watch cleo: 2 test payments"]);
}

#[test]
fn card_rings() {
    let lines = [
        "ring of 4 cards on 3 devices: card:anna, card:ben, card:cleo, card:dan",
        "device:kiosk has seen 2 cards this week, which have used 2 other devices",
    ];
    check_all("card_rings", &lines);
}

#[test]
fn dynamic_rules() {
    let lines = [
        r#"rule ("review", Some(500))"#,
        r#"  anna has spent 600 and breaks ["review"]"#,
        r#"  ben has spent 200 and breaks []"#,
        r#"rule ("block", Some(1000))"#,
        r#"  anna has spent 1200 and breaks ["block", "review"]"#,
        r#"  ben has spent 400 and breaks []"#,
        r#"rule ("review", None)"#,
        r#"  anna has spent 1800 and breaks ["block"]"#,
        r#"  ben has spent 600 and breaks []"#,
    ];
    check_all("dynamic_rules", &lines);
}

#[test]
fn fraud_features() {
    let printed = run("fraud_features");
    let mut lines: Vec<&str> = printed.lines().collect();
    lines.sort_unstable();
    let expected = [
        "payment 1: hour (2000, 1, 1), day (2000, 1, 1), week (2000, 1, 1)",
        "payment 2: hour (4500, 1, 1), day (4500, 1, 1), week (6500, 2, 2)",
        "payment 3: hour (300, 1, 1), day (300, 1, 1), week (4800, 2, 2)",
        "payment 4: hour (150, 1, 1), day (150, 1, 1), week (150, 1, 1)",
        "payment 5: hour (9900, 1, 1), day (10200, 2, 2), week (14700, 3, 3)",
        "payment 6: hour (19800, 2, 2), day (20100, 3, 3), week (24600, 4, 4)",
        "payment 7: hour (29700, 3, 2), day (30000, 4, 3), week (34500, 5, 4)",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn spending() {
    let day = |user: u64, start: i64, orders: u64| {
        format!(r#"{{"key":{user},"start":{start},"end":{},"value":{orders}}}"#, start + 86_400_000)
    };
    let lines = [
        "user 42 spent Some(2000) cents in a week",
        "the map has Some(400) for user 7",
        "daily counts:",
        &day(42, 1_740_009_600_000, 1),
        &day(42, 1_740_787_200_000, 1),
        &day(42, 1_741_046_400_000, 2),
        &day(7, 1_735_776_000_000, 1),
        &day(7, 1_740_873_600_000, 1),
        "gone quiet: [7, 7, 42]",
    ];
    check_all("spending", &lines);
}

#[test]
fn no_example_is_forgotten() {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("examples");
    let files = std::fs::read_dir(directory).expect("there are examples");
    let mut names: Vec<String> =
        files.map(|file| file.expect("readable").file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    assert_eq!(
        names,
        [
            "affinity_task.rs",
            "average_of_two.rs",
            "buffering_sink.rs",
            "card_fraud.rs",
            "card_rings.rs",
            "dynamic_rules.rs",
            "fraud_features.rs",
            "go",
            "grpc_client.rs",
            // The tests of clients/java run it.
            "java",
            "own_peer.rs",
            "python",
            "redis_features.rs",
            "spending.rs",
            "sql",
            "top_k.rs",
            "typed_map.rs",
            "word_count.rs"
        ],
        "run a new example here or in tests/integration/python.rs"
    );
}

#[test]
fn redis_features() {
    assert!(run("redis_features").contains("\"cents\":1550"));
}
