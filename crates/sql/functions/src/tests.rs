//! Stored forms, and replies that no worker library would send. The clients' tests run real workers.

use crate::{Calls, Fault, Transport, batch, scalar};
use arrow::array::{ArrayRef, Int32Array, Int64Array};
use arrow::buffer::BooleanBuffer;
use grid_proto::keystead::v1;
use keystead_sql_streaming::data::{Column, SqlType, Value};
use keystead_sql_streaming::dataflow;
use keystead_sql_streaming::expr::Expr;
use keystead_sql_streaming::functions::Functions;
use keystead_sql_streaming::functions::workers::{FunctionKind, Signature, Workers};
use keystead_sql_streaming::plan::Plan;
use keystead_stream::{Error, ErrorKind};
use std::sync::Arc;

struct Answering<F>(F);

impl<F: Fn(v1::FunctionCall) -> Result<v1::FunctionReply, Fault> + Send + Sync> Transport for Answering<F> {
    fn concurrency(&self, _: &str) -> usize {
        0
    }

    fn call(&self, _: &v1::FunctionDeclaration, call: v1::FunctionCall) -> Result<v1::FunctionReply, Fault> {
        self.0(call)
    }
}

fn calls(answer: impl Fn(v1::FunctionCall) -> Result<v1::FunctionReply, Fault> + Send + Sync + 'static) -> Arc<Calls> {
    Calls::new(Arc::new(Answering(answer)))
}

fn signature(kind: FunctionKind) -> Signature {
    let number = vec![Column::new("", SqlType::BigInt)];
    Signature { name: "f".to_owned(), kind, parameters: number.clone(), results: number, retracts: false }
}

fn reply(batch: bytes::Bytes) -> v1::FunctionReply {
    v1::FunctionReply { outputs: vec![v1::FunctionOutput { batch, ..Default::default() }], ..Default::default() }
}

fn numbers(count: usize) -> ArrayRef {
    Arc::new(Int64Array::from_iter_values(0..count as i64))
}

#[test]
fn a_stored_plan_is_built_without_its_functions() {
    let plan: Plan = serde_json::from_str(include_str!("plan.json")).unwrap();
    assert_eq!(serde_json::to_value(&plan).unwrap(), include_str!("plan.json").parse::<serde_json::Value>().unwrap());
    let plan = keystead_sql_streaming::migrate::plan(plan).unwrap();
    let dataflow =
        dataflow::build(&plan, &Functions::new().with_workers(calls(|_| panic!("called"))), Default::default())
            .unwrap();
    let uids = Vec::from_iter(dataflow.graph().nodes.iter().map(|node| node.uid.as_str()));
    assert_eq!(uids[..4], ["values-1", "call-1", "process-1", "group-1"]);
}

#[test]
fn a_settled_accumulator_has_a_golden_form_and_needs_no_worker() {
    let worker = calls(|call| Ok(v1::FunctionReply { states: vec!["s".into()], ..reply(call.arguments) }));
    let function = worker.aggregate(signature(FunctionKind::Aggregate));
    let mut state = function.initial();
    function.add(&mut state, &[Value::Int(7)]).unwrap();
    function.settle(&mut [&mut state].into_iter()).unwrap();
    assert_eq!(state, Value::List(vec![Value::Bytes(b"s".to_vec()), Value::Int(1), Value::List(vec![Value::Int(7)])]));
    let later = calls(|_| panic!("called")).aggregate(signature(FunctionKind::Aggregate));
    assert_eq!(later.result(&state), Ok(Value::Int(7)));
}

#[test]
fn a_malformed_reply_stops_the_job() {
    let good = batch::encode(vec![numbers(1)], 1).unwrap();
    let mut bad = vec![
        v1::FunctionReply::default(),
        reply(batch::encode(vec![numbers(2)], 2).unwrap()),
        reply(batch::encode(vec![Arc::new(Int32Array::from(vec![1]))], 1).unwrap()),
        v1::FunctionReply {
            failures: vec![v1::FunctionFailure { index: 1, ..Default::default() }],
            ..reply(good.clone())
        },
    ];
    // The last eight bytes only mark the end.
    bad.extend((0..good.len() - 8).map(|length| reply(good.slice(..length))));
    for reply in bad {
        let worker = calls(move |_| Ok(reply.clone()));
        let error =
            worker.call(&signature(FunctionKind::Scalar), &[numbers(1)], &BooleanBuffer::new_set(1)).unwrap_err();
        assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("malformed"), "{error}");
    }
}

#[test]
fn only_an_exception_sets_a_row_aside() {
    let attempts = |fault: fn() -> Fault| {
        let worker = calls(move |call| {
            let array = batch::decode(&call.arguments, &signature(FunctionKind::Scalar).parameters, call.rows as usize);
            let values = keystead_sql_streaming::data::arrow::to_values(&array.unwrap()[0]).unwrap();
            if values.contains(&Value::Int(77)) { Err(fault()) } else { Ok(reply(call.arguments)) }
        });
        [(); 2].map(|()| {
            let call = || worker.call(&signature(FunctionKind::Scalar), &[numbers(100)], &BooleanBuffer::new_set(100));
            let (values, failures) = scalar::collecting(call);
            values.map(|_| Vec::from_iter(failures.into_keys())).map_err(|error| error.kind())
        })
    };
    assert_eq!(attempts(|| Fault::Other(Error::failed(""))), [Ok(vec![77]), Ok(vec![77])]);
    assert_eq!(attempts(|| Fault::Lost(Error::new(ErrorKind::Unavailable, "")))[1], Err(ErrorKind::Unavailable));
    assert_eq!(attempts(|| Fault::Overrun(Error::failed(""))), [Err(ErrorKind::Unavailable), Err(ErrorKind::Fatal)]);
}

#[test]
fn a_null_parameter_of_any_type_is_an_argument() {
    let (function, null) = (signature(FunctionKind::Scalar), |ty| vec![Expr::Literal(Value::Null, ty)]);
    assert_eq!(function.convert(null(SqlType::String), &[], &function.parameters), Ok(null(SqlType::BigInt)));
    assert!(function.convert(vec![Expr::Column(0)], &[SqlType::String], &function.parameters).is_err());
}
