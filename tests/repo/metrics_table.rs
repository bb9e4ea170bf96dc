//! Checks that `docs/METRICS.md` lists the metrics of a running peer. To regenerate the page: `KEYSTEAD_WRITE_DOCS=1
//! cargo test --test repo metrics_table`.

use keystead::Grid;
use keystead_node::GridService;
use std::fmt::Write;
use std::path::PathBuf;

const HEAD: &str = "\
# Metrics

`keystead start --http 127.0.0.1:7481` serves these metrics at `/metrics` in the OpenMetrics text format. Counters
reset when the process starts. This page is generated from a running peer, and a test keeps it current.

| name | type | description |
|---|---|---|
";

/// Builds the page from the pairs of `# HELP name help.` and `# TYPE name kind` lines.
fn document(metrics: &str) -> String {
    let mut out = HEAD.to_owned();
    let mut help = "";
    for line in metrics.lines() {
        if let Some((_, text)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
            help = text.trim_end_matches('.');
        } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            let suffix = if kind == "counter" { "_total" } else { "" };
            writeln!(out, "| `{name}{suffix}` | {kind} | {help} |").expect("a string");
        }
    }
    out
}

#[tokio::test]
async fn the_page_lists_what_a_peer_serves() {
    let grid = Grid::builder().listen("127.0.0.1:0").memory().start().await.expect("a peer starts");
    let written = document(&grid.node().metrics());
    grid.shutdown().await;
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("docs/METRICS.md");
    if std::env::var_os("KEYSTEAD_WRITE_DOCS").is_some() {
        std::fs::write(&path, &written).expect("docs/METRICS.md can be written");
    }
    let page = std::fs::read_to_string(&path).expect("docs/METRICS.md can be read");
    assert!(page == written, "docs/METRICS.md is out of date; regenerate it with KEYSTEAD_WRITE_DOCS=1");
}
