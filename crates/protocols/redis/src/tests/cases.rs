//! The public cases of Tair's compatibility test suite, which are kept outside of the repository.

use super::*;
use serde_json::{Value, json};

fn as_json(reply: &Reply) -> Value {
    match reply {
        Reply::Int(number) => json!(number),
        Reply::Bulk(text) | Reply::Status(text) => json!(String::from_utf8_lossy(text)),
        Reply::Array(items) => items.iter().map(as_json).collect(),
        Reply::Nil | Reply::NilArray => Value::Null,
        other => json!({ "unexpected": format!("{other:?}") }),
    }
}

fn normalized(value: &Value, case: &Value) -> Value {
    match value {
        Value::Array(items) => {
            let mut items: Vec<Value> = items.iter().map(|item| normalized(item, case)).collect();
            if case["sort_result"] == true {
                items.sort_by_key(Value::to_string);
            }
            items.into()
        }
        Value::String(text) if case["float_result"] == true => {
            text.parse::<f64>().map_or_else(|_| value.clone(), |number| json!(format!("{number:.2}")))
        }
        _ => value.clone(),
    }
}

#[test]
fn the_public_cases_pass() {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../shared/resp/cts.json");
    if !keystead_testkit::require("shared", path.exists()) {
        return;
    }
    let text = std::fs::read_to_string(path).unwrap();
    let mut cases: Vec<Value> = serde_json::from_str(&text).unwrap();
    cases.retain(|case| case["tags"] != "standalone" && case["skipped"] != true);
    let mut failures = Vec::new();
    for case in &cases {
        let mut client = Client::new();
        for (command, wanted) in case["command"].as_array().unwrap().iter().zip(case["result"].as_array().unwrap()) {
            let line = command.as_str().unwrap();
            let quoted = || line.split(' ').map(|word| format!("\"{word}\" ")).collect();
            let got = as_json(&client.ask(&if case["command_binary"] == true { quoted() } else { line.to_owned() }));
            if normalized(&got, case) != normalized(wanted, case) {
                failures.push(format!("{line} gave {got}, not {wanted}"));
                break;
            }
        }
    }
    assert!(cases.len() >= 300 && failures.is_empty(), "{failures:#?}");
}
