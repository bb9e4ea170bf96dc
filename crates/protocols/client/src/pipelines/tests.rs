//! Tests the retries of pipeline commands, against a peer that fails them as scripted.

use crate::{Client, ClientConfig};
use axum::body::Body;
use axum::routing::post;
use grid_proto::keystead::v1;
use keystead_api::testing::{FakePeer, World};
use keystead_api::{self as api, wire};
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error};
use prost::Message;
use std::collections::VecDeque;
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The errors of the next commands, one each.
type Script = Arc<Mutex<VecDeque<Code>>>;

/// A reply to `List` with the pipeline `p`, which `cancel` looks for first.
fn listing() -> http::Response<Body> {
    let state = v1::PipelineState::Running.into();
    let info = v1::PipelineInfo { name: "p".to_owned(), state, ..Default::default() };
    let message = v1::ListPipelinesReply { pipelines: vec![info], kinds: Vec::new() }.encode_to_vec();
    let mut frame = vec![0_u8];
    frame.extend((message.len() as u32).to_be_bytes());
    frame.extend(message);
    // tonic accepts the status among the headers, which spares this reply its trailers.
    let response = http::Response::builder().header("content-type", "application/grpc").header("grpc-status", "0");
    response.body(Body::from(frame)).expect("a response")
}

fn failure(script: &Script) -> http::Response<Body> {
    let code = script.lock().expect("lock").pop_front().expect("no more attempts than errors");
    wire::status(&Error::new(code, "scripted")).into_http()
}

#[tokio::test]
async fn a_refused_retry_of_a_command_has_an_unknown_outcome() {
    let (peer, script) = (FakePeer::new(&World::new()), Script::default());
    let mut router = api::routes(peer.clone(), &Limits::default()).expect("routes").into_axum_router();
    router = router.route("/keystead.v1.Pipelines/List", post(|| ready(listing())));
    let commands = ["Pause", "Resume", "Cancel", "SetCheckpoints"];
    for command in commands {
        let script = script.clone();
        router = router.route(&format!("/keystead.v1.Pipelines/{command}"), post(move || ready(failure(&script))));
    }
    let (address, _stop) = peer.serve_routes(router.into()).await;
    // An attempt that times out on a busy machine would make the outcome unknown too.
    let long = Duration::from_secs(60);
    let config = ClientConfig { deadline: long, connect_deadline: long, attempt_timeout: long, ..Default::default() };
    let pipeline = Client::connect(vec![address], config).await.expect("connects").pipelines().get("p");

    let cases = [
        (vec![Code::Unauthorized], Code::Unauthorized),
        (vec![Code::NotReady, Code::Unauthorized], Code::Unauthorized),
        (vec![Code::DeadlineExceeded, Code::Unauthorized], Code::OutcomeUnknown),
    ];
    for command in commands {
        for (errors, expected) in &cases {
            script.lock().expect("lock").extend(errors.iter().copied());
            let outcome = match command {
                "Pause" => pipeline.pause().await,
                "Resume" => pipeline.resume().await,
                "Cancel" => pipeline.cancel().await,
                _ => pipeline.set_checkpoints(None).await,
            };
            assert_eq!(outcome.err().map(|error| error.code), Some(*expected), "{command} after {errors:?}");
        }
    }
}
