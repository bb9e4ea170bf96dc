//! The `Pipelines` service: checks requests against the limits and passes them to a [`PipelineService`].

use super::access::Requester;
use super::wire::{pipelines as convert, savepoints};
use super::{DEADLINE_GRACE, Edge, guard, wire};
use bytes::Bytes;
use futures::stream::BoxStream;
use grid_proto::keystead::v1;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_connectors::store::redact;
use keystead_node::access::{Resource, Role};
use keystead_runtime::{
    BackupAction, OutputPage, PipelineInfo, PipelineService, Push, Restore, SavepointWork, StateKey, StatePage,
};
use parking_lot::Mutex;
use prost::Message;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Request, Response, Status};

/// An idle subscription gets an empty page this often, so that its client can tell it from a dead peer.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// A request about a savepoint waits this long for the end of its work.
const SAVEPOINT_POLL: Duration = Duration::from_millis(500);
const MAX_PUSH_BYTES: usize = 1 << 20;
const MAX_PRODUCER_BYTES: usize = 128;
/// More than the savepoints and backups that a peer works on at a time.
const AUDITED_REQUESTS: usize = 64;

type Call<T> = Result<Response<T>, Status>;

#[derive(Clone)]
pub(super) struct PipelineEdge {
    pub(super) edge: Edge,
    service: Arc<dyn PipelineService>,
    /// Hashes of the latest polled requests, each of which is audited once.
    audited: Arc<Mutex<VecDeque<u128>>>,
}

async fn admit(who: &Requester, role: Role, pipeline: &str) -> Result<()> {
    wire::check_name("pipeline", pipeline)?;
    who.require(role, Resource::Pipeline(pipeline)).await
}

/// A directory of the caller's choice is written with the peer's own rights, and may hold other pipelines' state.
async fn admit_directory(who: &Requester, directory: Option<&String>) -> Result<()> {
    if directory.is_some() { who.require(Role::Admin, Resource::Grid).await } else { Ok(()) }
}

fn check_size(what: &str, bytes: usize, limit: usize, remedy: &str) -> Result<()> {
    if bytes <= limit {
        return Ok(());
    }
    Err(Error::new(Code::TooLarge, format!("{what} {bytes} bytes; the limit is {limit}")).remedy(remedy))
}

/// A state is named `uid` or `uid/name`.
fn check_state(state: &str) -> Result<()> {
    state.splitn(2, '/').try_for_each(|part| wire::check_name("state", part))
}

/// Enforces `timeout` on work that should already observe it.
async fn within<T>(timeout: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    clock::timeout(timeout + DEADLINE_GRACE, work).await.unwrap_or_else(|clock::Elapsed| {
        Err(Error::new(Code::DeadlineExceeded, "no answer within the deadline").remedy("try again; a retry is safe"))
    })
}

async fn answer<T>(timeout: Duration, work: impl Future<Output = Result<T>>) -> Call<T> {
    within(timeout, work).await.map(Response::new).map_err(|error| wire::status(&error))
}

impl PipelineEdge {
    pub(super) async fn back_up(
        &self,
        who: Requester,
        id: &str,
        action: Result<BackupAction>,
        url: &str,
    ) -> Call<v1::BackupStatus> {
        answer(self.longest(), async {
            let action = action?;
            let who = who.doing(match action {
                BackupAction::Create | BackupAction::CreateFromSnapshot => "backup.create",
                BackupAction::Verify => "backup.verify",
                BackupAction::Restore => "backup.restore",
            });
            let audit = |outcome| self.audit_polled(&who, id, &redact(url), outcome);
            audit(Ok(()));
            let status = self.service.backup(id, action, url, SAVEPOINT_POLL).await;
            if let Some(error) = status.as_ref().map_or_else(Some, |status| status.outcome.as_ref()?.as_ref().err()) {
                audit(Err(error.clone()));
            }
            status.map(savepoints::backup_to_wire)
        })
        .await
    }

    pub(super) fn new(edge: Edge, service: Arc<dyn PipelineService>) -> Self {
        PipelineEdge { edge, service, audited: Arc::default() }
    }

    fn timeout(&self, deadline_ms: u32) -> Duration {
        let limits = &self.edge.limits;
        let millis = if deadline_ms == 0 { limits.default_deadline_ms } else { deadline_ms };
        Duration::from_millis(millis.min(limits.max_deadline_ms).into())
    }

    /// The timeout of calls that have no deadline field.
    fn longest(&self) -> Duration {
        self.timeout(u32::MAX)
    }

    /// Runs and audits a change, which needs the role admin on the pipeline.
    async fn change(
        &self,
        who: &Requester,
        name: &str,
        work: impl Future<Output = Result<PipelineInfo>>,
    ) -> Call<v1::PipelineReply> {
        answer(self.longest(), async {
            admit(who, Role::Admin, name).await?;
            let info = who.audited(&Resource::Pipeline(name).to_string(), work).await?;
            Ok(v1::PipelineReply { pipeline: Some(convert::info_to_wire(info)) })
        })
        .await
    }

    /// Audits work that a client polls for by repeating its request: its start, and its failure.
    fn audit_polled(&self, who: &Requester, id: &str, resource: &str, outcome: Result<()>) {
        let key = xxhash_rust::xxh3::xxh3_128(format!("{id} {resource} {}", outcome.is_ok()).as_bytes());
        let mut audited = self.audited.lock();
        if !audited.contains(&key) {
            audited.truncate(AUDITED_REQUESTS - 1);
            audited.push_front(key);
            who.audit(resource, &outcome);
        }
    }

    /// `work` is the request, if it is valid and allowed.
    async fn savepoint(&self, who: &Requester, id: &str, work: Result<SavepointWork>) -> Call<v1::SavepointStatus> {
        answer(self.longest(), async {
            let work = work?;
            let resource = match &work {
                SavepointWork::Create { name, .. } => Some(Resource::Pipeline(name).to_string()),
                SavepointWork::Restore(Restore { url, .. }) | SavepointWork::Dispose { url } => Some(redact(url)),
                SavepointWork::Show { .. } => None,
            };
            let audit = |outcome| resource.as_ref().map(|resource| self.audit_polled(who, id, resource, outcome));
            audit(Ok(()));
            let status = self.service.savepoint(id, work, SAVEPOINT_POLL).await;
            if let Some(error) = status.as_ref().map_or_else(Some, |status| status.outcome.as_ref()?.as_ref().err()) {
                audit(Err(error.clone()));
            }
            status.map(savepoints::status_to_wire)
        })
        .await
    }

    fn state_reply(&self, page: StatePage) -> Result<v1::StatePage> {
        let page = convert::state_to_wire(page);
        self.edge.check_answer(page.encoded_len())?;
        Ok(page)
    }
}

/// Whether a graph job names a URL, which the peers would open with their own credentials.
fn reads_a_store(kind: &str, arguments_json: &[u8]) -> bool {
    // Written again, the text has no escapes for these characters.
    let parsed = || serde_json::from_slice::<serde_json::Value>(arguments_json);
    kind == "graph-algorithm" && parsed().is_ok_and(|it| it.get("input").unwrap_or(&it).to_string().contains("://"))
}

#[tonic::async_trait]
impl v1::pipelines_server::Pipelines for PipelineEdge {
    async fn launch(&self, request: Request<v1::LaunchPipelineRequest>) -> Call<v1::PipelineReply> {
        let who = Requester::of(&request)?;
        let v1::LaunchPipelineRequest { name, kind, arguments_json } = request.into_inner();
        let name = if name.is_empty() { &kind } else { &name };
        // The maps that a kind touches are not known here. The arguments of `sql` are a plan that may also name any
        // file or URL, and that has not passed the checks of a statement.
        let role =
            if kind == "sql" || reads_a_store(&kind, arguments_json.as_ref()) { Role::Admin } else { Role::Write };
        who.require(role, Resource::Grid).await.map_err(|error| wire::status(&error))?;
        self.change(&who, name, async {
            wire::check_name("kind of pipeline", &kind)?;
            let remedy = "pass large data through a map or a file";
            check_size("the arguments have", arguments_json.len(), self.edge.limits.max_payload_bytes, remedy)?;
            self.service.launch(name, &kind, convert::arguments_from_wire(&arguments_json)?).await
        })
        .await
    }

    async fn list(&self, request: Request<v1::ListPipelinesRequest>) -> Call<v1::ListPipelinesReply> {
        let who = Requester::of(&request)?;
        answer(self.longest(), async {
            let all = self.service.list().await?.into_iter();
            let readable = all.filter(|pipeline| who.allows(Role::Read, Resource::Pipeline(&pipeline.name)));
            let pipelines = readable.map(convert::info_to_wire).collect();
            Ok(v1::ListPipelinesReply { pipelines, kinds: self.service.kinds() })
        })
        .await
    }

    async fn show(&self, request: Request<v1::PipelineRequest>) -> Call<v1::ShowPipelineReply> {
        let who = Requester::of(&request)?;
        let name = request.into_inner().name;
        answer(self.longest(), async {
            admit(&who, Role::Read, &name).await?;
            self.service.show(&name).await.map(convert::report_to_wire)
        })
        .await
    }

    async fn pause(&self, request: Request<v1::PipelineRequest>) -> Call<v1::PipelineReply> {
        let who = Requester::of(&request)?;
        let name = request.into_inner().name;
        self.change(&who, &name, self.service.pause(&name)).await
    }

    async fn resume(&self, request: Request<v1::PipelineRequest>) -> Call<v1::PipelineReply> {
        let who = Requester::of(&request)?;
        let name = request.into_inner().name;
        self.change(&who, &name, self.service.resume(&name)).await
    }

    async fn cancel(&self, request: Request<v1::PipelineRequest>) -> Call<v1::PipelineReply> {
        let who = Requester::of(&request)?;
        let name = request.into_inner().name;
        self.change(&who, &name, self.service.cancel(&name)).await
    }

    async fn get_state(&self, request: Request<v1::GetStateRequest>) -> Call<v1::StatePage> {
        let who = Requester::of(&request)?;
        let v1::GetStateRequest { pipeline, state, key, deadline_ms } = request.into_inner();
        let timeout = self.timeout(deadline_ms);
        answer(timeout, async {
            admit(&who, Role::Read, &pipeline).await?;
            check_state(&state)?;
            let (bytes, key) = match key {
                Some(v1::get_state_request::Key::KeyText(text)) => (text.len(), StateKey::Text(text)),
                Some(v1::get_state_request::Key::KeyBytes(bytes)) => (bytes.len(), StateKey::Bytes(bytes)),
                None => {
                    let error = Error::new(Code::InvalidRequest, "the request names no key");
                    return Err(error.remedy("set key_text or key_bytes"));
                }
            };
            check_size("the key has", bytes, self.edge.limits.max_key_bytes, "use a shorter key")?;
            self.state_reply(self.service.get_state(&pipeline, &state, key, timeout).await?)
        })
        .await
    }

    async fn scan_state(&self, request: Request<v1::ScanStateRequest>) -> Call<v1::StatePage> {
        let who = Requester::of(&request)?;
        let v1::ScanStateRequest { pipeline, state, cursor, limit, deadline_ms } = request.into_inner();
        let timeout = self.timeout(deadline_ms);
        let most = self.edge.limits.max_page_entries;
        let limit = if limit == 0 { most } else { most.min(limit as usize) };
        answer(timeout, async {
            admit(&who, Role::Read, &pipeline).await?;
            check_state(&state)?;
            self.state_reply(self.service.scan_state(&pipeline, &state, cursor, limit, timeout).await?)
        })
        .await
    }

    async fn push(&self, request: Request<v1::PushRequest>) -> Call<v1::PushReply> {
        let who = Requester::of(&request)?;
        let v1::PushRequest { pipeline, source, producer, first, events_json, finish, deadline_ms } =
            request.into_inner();
        let timeout = self.timeout(deadline_ms);
        answer(timeout, async {
            admit(&who, Role::Write, &pipeline).await?;
            wire::check_name("source", &source)?;
            if !(1..=MAX_PRODUCER_BYTES).contains(&producer.len()) {
                let what = format!("the producer's name has {} bytes", producer.len());
                return Err(Error::new(Code::InvalidName, what).remedy(format!("use 1 to {MAX_PRODUCER_BYTES} bytes")));
            }
            // An empty event counts as a byte, so that their number is bounded too.
            let bytes = events_json.iter().map(|event| event.len().max(1)).sum();
            check_size("the events have", bytes, MAX_PUSH_BYTES, "push fewer or smaller events at a time")?;
            if first.checked_add(events_json.len() as u64).is_none() {
                let error = Error::new(Code::InvalidRequest, "the events' numbers exceed 64 bits");
                return Err(error.remedy("number a producer's events from 0"));
            }
            let push = Push { producer, first, events: events_json.into_iter().map(Bytes::from).collect(), finish };
            Ok(v1::PushReply { next: self.service.push(&pipeline, &source, push, timeout).await? })
        })
        .await
    }

    type SubscribeStream = BoxStream<'static, Result<v1::OutputPage, Status>>;

    async fn subscribe(&self, request: Request<v1::SubscribeRequest>) -> Call<Self::SubscribeStream> {
        let who = Requester::of(&request)?;
        let request = request.into_inner();
        let admitted = admit(&who, Role::Read, &request.pipeline).await.and_then(|()| {
            wire::check_name("sink", &request.sink)?;
            let permit = self.edge.streams.clone().try_acquire_owned();
            permit.map_err(|_| guard::overloaded(self.edge.limits.max_streams, "streams open"))
        });
        let permit = admitted.map_err(|error| wire::status(&error))?;
        let pipeline = request.pipeline.clone();
        let feed = Feed { edge: self.clone(), request, wait: Duration::ZERO, _permit: permit };
        // A page is read only when the connection has room for it.
        let pages = futures::stream::unfold(Some(feed), |feed| async {
            let mut feed = feed?;
            Some(match feed.next().await {
                Ok(page) => {
                    let rest = (!page.is_last).then_some(feed);
                    (Ok(convert::outputs_to_wire(page)), rest)
                }
                Err(error) => (Err(wire::status(&error)), None),
            })
        });
        Ok(Response::new(who.until_revoked((Role::Read, |name| Resource::Pipeline(name), pipeline), pages)))
    }

    async fn acknowledge(&self, request: Request<v1::AcknowledgeRequest>) -> Call<v1::AcknowledgeReply> {
        let who = Requester::of(&request)?;
        let v1::AcknowledgeRequest { pipeline, sink, token, deadline_ms } = request.into_inner();
        let timeout = self.timeout(deadline_ms);
        answer(timeout, async {
            admit(&who, Role::Write, &pipeline).await?;
            wire::check_name("sink", &sink)?;
            self.service.acknowledge(&pipeline, &sink, token, timeout).await?;
            Ok(v1::AcknowledgeReply {})
        })
        .await
    }

    async fn create_savepoint(&self, request: Request<v1::CreateSavepointRequest>) -> Call<v1::SavepointStatus> {
        let who = Requester::of(&request)?;
        let v1::CreateSavepointRequest { id, pipeline: name, directory, stop } = request.into_inner();
        let admitted = async {
            admit(&who, Role::Admin, &name).await?;
            admit_directory(&who, directory.as_ref()).await
        };
        let work = admitted.await.map(|()| SavepointWork::Create { name, directory, stop });
        self.savepoint(&who, &id, work).await
    }

    async fn restore_savepoint(&self, request: Request<v1::RestoreSavepointRequest>) -> Call<v1::SavepointStatus> {
        let who = Requester::of(&request)?;
        let v1::RestoreSavepointRequest { id, url, name, kind, arguments_json, allow_non_restored_state: may_drop } =
            request.into_inner();
        let work = || {
            kind.iter().try_for_each(|kind| wire::check_name("kind of pipeline", kind))?;
            let arguments = arguments_json.as_deref().map(convert::arguments_from_wire).transpose()?;
            Ok(SavepointWork::Restore(Restore { url, name, kind, arguments, may_drop }))
        };
        self.savepoint(&who, &id, work()).await
    }

    async fn show_savepoint(&self, request: Request<v1::ShowSavepointRequest>) -> Call<v1::SavepointStatus> {
        let who = Requester::of(&request)?;
        let v1::ShowSavepointRequest { id, url, verify } = request.into_inner();
        self.savepoint(&who, &id, Ok(SavepointWork::Show { url, verify })).await
    }

    async fn dispose_savepoint(&self, request: Request<v1::DisposeSavepointRequest>) -> Call<v1::SavepointStatus> {
        let who = Requester::of(&request)?;
        let v1::DisposeSavepointRequest { id, url } = request.into_inner();
        self.savepoint(&who, &id, Ok(SavepointWork::Dispose { url })).await
    }

    async fn backup(&self, request: Request<v1::BackupRequest>) -> Call<v1::BackupStatus> {
        let who = Requester::of(&request)?;
        let request = request.into_inner();
        self.back_up(who, &request.id, savepoints::backup_action_from_wire(request.action()), &request.url).await
    }

    async fn list_savepoints(&self, request: Request<v1::ListSavepointsRequest>) -> Call<v1::ListSavepointsReply> {
        let directory = request.into_inner().directory;
        answer(self.longest(), async {
            let found = self.service.savepoints(directory.as_deref()).await?;
            let reply = v1::ListSavepointsReply { savepoints: found.into_iter().map(savepoints::to_wire).collect() };
            self.edge.check_answer(reply.encoded_len()).map(|()| reply)
        })
        .await
    }

    async fn set_checkpoints(&self, request: Request<v1::SetCheckpointsRequest>) -> Call<v1::PipelineReply> {
        let who = Requester::of(&request)?;
        let v1::SetCheckpointsRequest { pipeline, schedule } = request.into_inner();
        let directory = schedule.as_ref().and_then(|schedule| schedule.directory.as_ref());
        admit_directory(&who, directory).await.map_err(|error| wire::status(&error))?;
        self.change(
            &who,
            &pipeline,
            self.service.set_checkpoints(&pipeline, schedule.map(savepoints::schedule_from_wire)),
        )
        .await
    }
}

/// An open `Subscribe` stream; its request holds the latest token.
struct Feed {
    edge: PipelineEdge,
    request: v1::SubscribeRequest,
    /// Zero at first, so that the client gets a token immediately.
    wait: Duration,
    _permit: OwnedSemaphorePermit,
}

impl Feed {
    async fn next(&mut self) -> Result<OutputPage> {
        let v1::SubscribeRequest { pipeline, sink, token } = &mut self.request;
        let wait = std::mem::replace(&mut self.wait, HEARTBEAT);
        let stopping = self.edge.edge.service.stopping();
        let poll = within(wait + self.edge.timeout(0), self.edge.service.poll(pipeline, sink, token.clone(), wait));
        let page = tokio::select! {
            biased;
            () = stopping.cancelled() => Err(Error::new(Code::ShuttingDown, "the peer is shutting down")),
            page = poll => page,
        }?;
        *token = Some(page.token.clone());
        Ok(page)
    }
}
