//! Tasks, scatters and background tasks.

use super::call::Call;
use super::reply::{self, Failure, Reply, error_json, invalid};
use super::values::{Key, Shown};
use bytes::Bytes;
use grid_proto::keystead::v1::{self, job::Outcome, scatter_reply::End};
use keystead_base::error::{Error, Result};
use keystead_base::types::{JobId, KeyCodec};
use keystead_web::input::Raw;
use keystead_wire as wire;
use keystead_wire::view::JobView;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::num::NonZeroU64;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Keyed {
    key: Option<String>,
    key_base64: Option<String>,
    payload: Raw,
    timeout_ms: Option<NonZeroU64>,
}

impl Keyed {
    fn key(&self) -> Result<Bytes, Failure> {
        Ok(Key::of(self.key.as_deref(), self.key_base64.as_deref())?.encode(KeyCodec::Bytes)?)
    }
}

#[derive(Serialize)]
struct Answer {
    answer: Shown,
}

fn payload(json: &Raw) -> Option<v1::Payload> {
    Some(v1::Payload { codec: v1::ValueCodec::Json.into(), data: json.text().unwrap_or("null").to_owned().into() })
}

/// 0 stands for the peer's default, and the peer caps larger values.
fn deadline_ms(timeout_ms: Option<NonZeroU64>) -> u32 {
    timeout_ms.map_or(0, |ms| u32::try_from(ms.get()).unwrap_or(u32::MAX))
}

pub(super) async fn list(call: &Call) -> Reply {
    let names = call.tasks().list(call.request(v1::ListTasksRequest {})).await?.into_inner().names;
    reply::json(&json!({ "tasks": names }))
}

pub(super) async fn run(call: &Call) -> Reply {
    let body: Keyed = call.json()?;
    let request = v1::SubmitRequest {
        options: Some(v1::RequestOptions { deadline_ms: deadline_ms(body.timeout_ms), ..Default::default() }),
        name: call.name.clone(),
        key: body.key()?,
        payload: payload(&body.payload),
        task_id: 0,
    };
    let answer = call.tasks().submit(call.request(request)).await?.into_inner().answer;
    reply::json(&Answer { answer: Shown::payload(answer)? })
}

pub(super) async fn scatter(call: &Call) -> Reply {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Body {
        payload: Raw,
        timeout_ms: Option<NonZeroU64>,
    }
    let body: Body = call.json()?;
    let request = v1::ScatterRequest {
        name: call.name.clone(),
        payload: payload(&body.payload),
        deadline_ms: deadline_ms(body.timeout_ms),
        ..Default::default()
    };
    let mut replies = call.tasks().scatter(call.request(request)).await?.into_inner();
    while let Some(progress) = replies.message().await? {
        match progress.end {
            Some(End::Answer(end)) => return reply::json(&Answer { answer: Shown::payload(end.answer)? }),
            Some(End::Error(error)) => return Err(wire::error_from_wire(error).into()),
            None => {}
        }
    }
    Err(Error::new(keystead_base::error::Code::ShuttingDown, "the scatter ended without a result").into())
}

#[derive(Serialize)]
struct Job {
    #[serde(flatten)]
    fields: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<Shown>,
}

fn job_json(mut job: v1::Job) -> Result<Job> {
    let outcome = job.outcome.take();
    let job = wire::job_from_wire(job)?;
    let mut fields = json!(JobView::of(&job).with_null_times());
    let mut answer = None;
    match outcome {
        Some(Outcome::Answer(payload)) => answer = Some(Shown::payload(Some(payload))?),
        Some(Outcome::Error(error)) => fields["error"] = error_json(&wire::error_from_wire(error)),
        None => {}
    }
    Ok(Job { fields, answer })
}

fn job_reply(response: tonic::Response<v1::JobReply>) -> Reply {
    reply::json(&job_json(response.into_inner().job.unwrap_or_default())?)
}

fn job_request(call: &Call) -> Result<tonic::Request<v1::JobRequest>> {
    let id: JobId = call.name.parse().map_err(|_| invalid("a job's id has up to 16 hexadecimal digits"))?;
    Ok(call.request(v1::JobRequest { id: id.0 }))
}

pub(super) async fn start_job(call: &Call) -> Reply {
    let body: Keyed = call.json()?;
    let request = v1::StartJobRequest {
        name: call.name.clone(),
        key: body.key()?,
        payload: payload(&body.payload),
        random: 0,
        time_ms: body.timeout_ms.map_or(0, NonZeroU64::get),
    };
    job_reply(call.tasks().start_job(call.request(request)).await?)
}

pub(super) async fn jobs(call: &Call) -> Reply {
    #[derive(Serialize)]
    struct Jobs {
        jobs: Vec<Job>,
    }
    let jobs = call.tasks().list_jobs(call.request(v1::ListJobsRequest {})).await?.into_inner().jobs;
    reply::json(&Jobs { jobs: jobs.into_iter().map(job_json).collect::<Result<_>>()? })
}

pub(super) async fn job(call: &Call) -> Reply {
    job_reply(call.tasks().get_job(job_request(call)?).await?)
}

pub(super) async fn cancel_job(call: &Call) -> Reply {
    job_reply(call.tasks().cancel_job(job_request(call)?).await?)
}
