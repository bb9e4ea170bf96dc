//! The kind that the command line and SQL launch.

use keystead_graph::job::{self, RESULTS};
use keystead_stream::testing::Setup;
use keystead_stream::{Result, factory};
use serde_json::{Value, json};

/// The rows of a job on one file, as sorted JSON.
fn run(name: &str, content: &str, mut arguments: Value) -> Result<String> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join(name), content).unwrap();
    arguments["input"]["files"]["path"] = dir.path().join(name).to_str().into();
    let mut harness = Setup::batched().dataflow(factory(job::define)(&arguments)?)?;
    harness.run_to_end()?;
    let columns = job::Algorithm::named(arguments["algorithm"].as_str().unwrap()).unwrap().columns();
    let line = |row: &Value| Vec::from_iter(columns.iter().map(|(name, _)| row[name].to_string())).join(" ");
    let mut lines = Vec::from_iter(harness.take::<Value>(RESULTS)?.iter().map(line));
    lines.sort();
    Ok(lines.join(", "))
}

#[test]
fn integers_are_ordered_by_value_and_other_text_stays_as_it_is() {
    let (edges, components) =
        ("source,target\n10,9\n010,x\n1.50,1.5\n-0,0\n,5\n", json!({ "algorithm": "connected-components" }));
    let expected = r#""-0" "0", "0" "0", "010" "010", "1.5" "1.5", "1.50" "1.5", "10" "9", "9" "9", "x" "010""#;
    assert_eq!(run("e.csv", edges, components.clone()).unwrap(), expected);
    let lines = "{\"source\":10,\"target\":\"9\"}\n{\"source\":9,\"target\":null}\n";
    assert_eq!(run("e.jsonl", lines, components).unwrap(), r#""10" "9", "9" "9""#);
    let error = run("e.csv", edges, json!({ "algorithm": "degrees", "integers": true })).unwrap_err();
    assert!(error.cause().contains("the id \"010\" is not an integer"), "{error}");
}

#[test]
fn columns_are_chosen_by_name_or_by_position() {
    let options = json!({ "source": "card", "target": "device", "bipartite": true });
    let found = run("e.csv", "device,weight,card\n1,heavy,1\n", json!({ "algorithm": "degrees", "options": options }));
    assert_eq!(found.unwrap(), r#""card:1" 1 0, "device:1" 0 1"#);
    let (input, options) =
        (json!({ "files": { "options": { "no_header": true } } }), json!({ "start": 1, "weight": "3" }));
    let paths = json!({ "algorithm": "shortest-paths", "input": input, "options": options, "integers": true });
    assert_eq!(run("e.csv", "1,2,0.5\n2,3,2\n1,3,9\n", paths.clone()).unwrap(), "1 0.0 null, 2 0.5 1, 3 2.5 2");
    assert!(run("e.csv", "1,2,0.5\n2,3,\n", paths).unwrap_err().cause().contains("from 2 to 3 has no weight"));
    assert!(run("e.csv", "a,b\n1,2\n", json!({ "algorithm": "degrees" })).unwrap_err().cause().contains("source"));
}

#[test]
fn an_option_that_would_be_ignored_is_refused() {
    for (algorithm, options, cause) in [
        ("pagerank", json!({ "weight": "w" }), "pagerank takes no weight"),
        ("triangles", json!({ "iterations": 3 }), "triangles takes no iterations"),
        ("pagerank", json!({ "iterations": 3, "tolerance": 0.1 }), "has no tolerance"),
        ("shortest-paths", json!({}), "need a start"),
    ] {
        let error = run("e.csv", "", json!({ "algorithm": algorithm, "options": options })).unwrap_err();
        assert!(error.cause().contains(cause), "{error}");
    }
}
