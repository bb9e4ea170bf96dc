//! Checks answers against `openapi.json`. Stricter than JSON Schema: a field that is not described is an error.

use super::http::Answer;
use keystead_web::routes;
use serde_json::{Value, json};
use std::sync::LazyLock;

static DESCRIPTION: LazyLock<Value> = LazyLock::new(|| serde_json::from_str(keystead_web::OPENAPI).expect("JSON"));

/// Every operation: its method, its path and its description.
pub fn operations() -> Vec<(String, &'static str, &'static Value)> {
    let fields = |value: &'static Value| value.as_object().expect("an object");
    let of_path = |(path, methods): (&'static String, &'static Value)| {
        fields(methods).iter().map(move |(method, operation)| (method.to_uppercase(), path.as_str(), operation))
    };
    fields(&DESCRIPTION["paths"]).iter().flat_map(of_path).collect()
}

/// Checks an answer, and returns the id of its operation if the request is for one.
pub fn check(method: &str, target: &str, answer: &Answer) -> Option<String> {
    let path = target.split('?').next()?;
    let path = routes::find(method, path).ok()?.0.path;
    let operation = &DESCRIPTION["paths"][format!("/api/v1{path}")][method.to_lowercase()];
    let responses = &operation["responses"];
    let response = resolved(responses.get(answer.status.to_string()).unwrap_or(&responses["default"]));
    if let Some(content) = response.get("content") {
        let schema = &content[answer.header("content-type").expect("a content type")]["schema"];
        assert!(schema.is_object(), "{method} {target} has an undescribed content type: {answer:?}");
        let is_stream = content.get("application/x-ndjson").is_some();
        for value in if is_stream { answer.lines() } else { vec![answer.json()] } {
            conforms(schema, &value).unwrap_or_else(|wrong| panic!("{method} {target}: {wrong}: {value}"));
        }
    }
    Some(operation["operationId"].as_str().expect("an id").to_owned())
}

fn resolved(schema: &Value) -> &Value {
    schema["$ref"].as_str().map_or(schema, |pointer| DESCRIPTION.pointer(&pointer[1..]).expect("a target"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn conforms(schema: &Value, value: &Value) -> Result<(), String> {
    let schema = resolved(schema);
    if let Some(choices) = schema.get("oneOf") {
        let results: Vec<_> = list(choices).iter().map(|choice| conforms(choice, value)).collect();
        let is_one = results.iter().filter(|result| result.is_ok()).count() == 1;
        return if is_one { Ok(()) } else { Err(format!("not exactly one choice fits: {results:?}")) };
    }
    if let Some(parts) = schema.get("allOf") {
        let parts = || list(parts).iter().map(resolved);
        let properties: serde_json::Map<_, _> =
            parts().flat_map(|part| part["properties"].as_object().expect("properties").clone()).collect();
        let required: Vec<_> = parts().flat_map(|part| list(&part["required"])).collect();
        return conforms(&json!({ "type": "object", "properties": properties, "required": required }), value);
    }
    let kinds: &[&str] = match value {
        Value::Null => &["null"],
        Value::Bool(_) => &["boolean"],
        Value::Number(number) if number.is_f64() => &["number"],
        Value::Number(_) => &["integer", "number"],
        Value::String(_) => &["string"],
        Value::Array(_) => &["array"],
        Value::Object(_) => &["object"],
    };
    let has = |types: &Value, kind: &str| types == kind || list(types).iter().any(|each| each == kind);
    if schema.get("type").is_some_and(|types| !kinds.iter().any(|kind| has(types, kind)))
        || schema.get("const").is_some_and(|only| only != value)
        || schema.get("enum").is_some_and(|all| !list(all).contains(value))
    {
        return Err(format!("{value} does not fit {schema}"));
    }
    list(value).iter().try_for_each(|item| conforms(&schema["items"], item))?;
    let Some(fields) = value.as_object() else { return Ok(()) };
    if let Some(missing) = list(&schema["required"]).iter().find(|name| !fields.keys().any(|key| *name == key)) {
        return Err(format!("{missing} is missing"));
    }
    fields.iter().try_for_each(|(name, field)| {
        let described = match schema.get("properties") {
            Some(properties) => properties.get(name).ok_or_else(|| format!("{name} is not described"))?,
            None => &schema["additionalProperties"],
        };
        conforms(described, field).map_err(|wrong| format!("{name}: {wrong}"))
    })
}

#[test]
fn a_value_that_differs_from_its_schema_is_found() {
    let schema = json!({ "$ref": "#/components/schemas/Pause" });
    assert_eq!(conforms(&schema, &json!({ "by": "a", "since_ms": 1, "repairs_too": true })), Ok(()));
    let wrong = [
        json!({ "by": "a", "since_ms": 1 }),
        json!({ "by": null, "since_ms": 1, "repairs_too": true }),
        json!({ "by": "a", "since_ms": 1, "repairs_too": true, "more": 1 }),
    ];
    assert!(wrong.iter().all(|value| conforms(&schema, value).is_err()));
}

/// A generated client sends a content type only with a body, and the peer refuses these methods without one.
#[test]
fn every_post_and_put_requires_a_json_body() {
    for (method, path, operation) in operations().into_iter().filter(|(method, ..)| method.starts_with('P')) {
        let body = &operation["requestBody"];
        assert!(body["required"] == true && body["content"]["application/json"].is_object(), "{method} {path}");
    }
}
