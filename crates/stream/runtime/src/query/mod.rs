//! Clients' requests to the leaders of a pipeline's shards: state, figures, pushes and subscriptions.
//!
//! Requests for one peer travel together, and each is retried until its deadline when leaders change. A leader answers
//! from its applied rows, so paused and finished pipelines need no instance.

mod figures;
mod flush;
mod push;
mod resources;
mod savepoint;
mod split;
mod state;
mod subscription;

pub(super) use savepoint::Probe;

use super::cluster::Call;
use super::control::no_such_pipeline;
use super::exchange::Endpoint;
use super::layout::{Layout, slots_of};
use super::runtime::Runtime;
use super::savepoint::{Order, Saving};
use super::service::Push;
use crate::shard::ShardPort;
use crate::split::{check_fit, splitting};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all, select_all};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::flow::Backoff;
use keystead_base::types::NodeId;
use keystead_meta::pipelines::PipelineRow;
use keystead_stream::engine::Shards;
use keystead_wire::report::Output;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

const VERSION: u8 = 1;
/// One attempt at one peer takes no longer, so that a stuck leader costs a retry and not the whole deadline.
const ATTEMPT: Duration = Duration::from_secs(2);
/// The output that one peer returns for one poll.
const PAGE_BYTES: usize = 512 << 10;

/// What is asked of one shard.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Request {
    /// The rows of one key.
    Get {
        id: u32,
        key: Bytes,
    },
    /// The rows of at most `limit` keys, from a row key on.
    Scan {
        id: u32,
        from: Bytes,
        limit: usize,
    },
    Figures,
    Push {
        node: usize,
        push: Push,
    },
    /// A subscription's outputs from a position on, or from the oldest.
    Read {
        node: usize,
        from: Option<u64>,
        is_final: bool,
    },
    Acknowledge {
        node: usize,
        next: u64,
    },
    Probe(Probe),
    Save(Order),
    Drain {
        node: usize,
        goal: flush::Goal,
    },
    Split,
    /// Waits for a subscription's outputs from a position on. The first shard to answer does so for its whole query.
    Await {
        node: usize,
        from: u64,
    },
    /// That of a source's first split, if the shard has it.
    Checkpoint {
        node: usize,
    },
}

#[derive(Debug, Serialize, Deserialize)]
enum Answer {
    /// The rows of each key, and the row key at which a scan continues in this shard.
    Rows {
        keys: Vec<state::KeyRows>,
        next: Option<Bytes>,
    },
    Figures(Vec<figures::Figures>),
    Pushed(u64),
    Outputs {
        outputs: Vec<Output>,
        next: u64,
        has_more: bool,
        /// The read began before the end of the output from before a split.
        has_older: bool,
    },
    Acknowledged,
    Probed(savepoint::Probed),
    Saving(Saving),
    Draining(flush::Goal),
    /// With the node's output watermark.
    Drained(keystead_stream::Timestamp),
    Split(split::SplitState),
    Awaited,
    Checkpoint(Option<Bytes>),
}

#[derive(Debug, Serialize, Deserialize)]
struct Query {
    name: String,
    launch: u64,
    /// The count of shards that the requests are meant for.
    shards: Option<u32>,
    timeout_ms: u64,
    requests: Vec<(u32, Request)>,
}

/// A shard that is led here, while it answers.
struct Leader<'a> {
    runtime: &'a Runtime,
    row: &'a PipelineRow,
    layout: &'a Layout,
    shard: u32,
    port: ShardPort,
}

impl Runtime {
    /// A launch's shards now, which may be more than when its row was read.
    pub(crate) fn shards_of(&self, row: &PipelineRow) -> Shards {
        let view = self.env.cluster.view();
        let present = view.pipelines.get(&row.name).map(|each| &each.row);
        view.shard_numbers(present.filter(|present| present.launch == row.launch).unwrap_or(row))
    }

    /// Asks the shard that has a slot. Returns the answer and the shard's last slot.
    async fn ask_at(&self, row: &PipelineRow, slot: u16, request: Request, until: Instant) -> Result<(Answer, u16)> {
        let (shards, mut answers) =
            self.ask_across_splits(row, &|shards| vec![(shards.of_slot(slot), request.clone())], until).await;
        Ok((answers.pop().unwrap_or_else(|| Err(unexpected()))?, slots_of(&shards, shards.of_slot(slot)).last.0))
    }

    /// Asks every shard. The answers are by shard.
    async fn ask_all(&self, row: &PipelineRow, request: Request, until: Instant) -> (Shards, Vec<Result<Answer>>) {
        let all = |shards: &Shards| (0..shards.count()).map(|shard| (shard, request.clone())).collect();
        self.ask_across_splits(row, &all, until).await
    }

    /// As [`Runtime::ask`], and again with new requests if the shards split meanwhile.
    async fn ask_across_splits(
        &self,
        row: &PipelineRow,
        requests: &(dyn Fn(&Shards) -> Vec<(u32, Request)> + Sync),
        until: Instant,
    ) -> (Shards, Vec<Result<Answer>>) {
        loop {
            let shards = self.shards_of(row);
            let answers = self.ask(row, &shards, requests(&shards), until).await;
            if !answers.iter().any(is_retried) || self.shards_of(row) == shards {
                return (shards, answers);
            }
        }
    }

    /// Asks shards at least once, and again until the deadline or a split. The answers are in the requests' order.
    async fn ask(
        &self,
        row: &PipelineRow,
        shards: &Shards,
        requests: Vec<(u32, Request)>,
        until: Instant,
    ) -> Vec<Result<Answer>> {
        let cluster = &self.env.cluster;
        let host = |at: usize| cluster.partition_of(slots_of(shards, requests[at].0));
        let no_leader = |at| Error::new(Code::NoLeader, "no leader is known").at(format!("partition {}", host(at)));
        let mut answers: Vec<_> = (0..requests.len()).map(|at| Err(no_leader(at))).collect();
        let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));
        loop {
            let mut by_peer: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
            for at in (0..requests.len()).filter(|at| is_retried(&answers[*at])) {
                cluster.leader(host(at)).into_iter().for_each(|node| by_peer.entry(node).or_default().push(at));
            }
            // A leader without a lease confirms its leadership first.
            let timeout =
                until.saturating_duration_since(Instant::now()).clamp(ATTEMPT / 4, ATTEMPT) + cluster.round_trip() * 2;
            let calls = by_peer.iter().map(|(node, asked)| {
                let requests = asked.iter().map(|at| requests[*at].clone()).collect();
                let timeout_ms = timeout.as_millis() as u64;
                self.call(
                    *node,
                    Query {
                        name: row.name.clone(),
                        launch: row.launch,
                        shards: Some(shards.count()),
                        timeout_ms,
                        requests,
                    },
                )
            });
            for (asked, replies) in by_peer.values().zip(join_all(calls).await) {
                let mut replies = replies.map(Vec::into_iter);
                for at in asked {
                    let reply = replies.as_mut().map_err(|error| error.clone());
                    answers[*at] = reply.and_then(|replies| replies.next().unwrap_or_else(|| Err(unexpected())));
                    if let Some(error) = answers[*at].as_mut().err().filter(|error| is_misrouted(error)) {
                        cluster.redirect(host(*at), error.leader.take().and_then(|leader| leader.parse().ok()));
                        cluster.suspect_leader(host(*at));
                    }
                }
            }
            let pause = backoff.next_delay();
            if !answers.iter().any(is_retried) || Instant::now() + pause >= until || self.shards_of(row) != *shards {
                return answers;
            }
            clock::sleep(pause).await;
        }
    }

    async fn call(&self, node: NodeId, query: Query) -> Result<Vec<Result<Answer>>> {
        if node == self.env.cluster.me() {
            return self.answer(query).await;
        }
        let timeout = Duration::from_millis(query.timeout_ms) + ATTEMPT / 4;
        decode(&self.env.cluster.call(node, Call::Query, encode(&query)?, timeout).await?)
    }

    /// Answers another peer's query.
    pub fn answer_query<'a>(&'a self, payload: &'a [u8]) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            match payload.first() {
                Some(&super::backup::MESSAGE_TAG) => self.answer_backup(payload).await,
                Some(&super::instance::MESSAGE_TAG) => self.read_for_leader(payload).await,
                _ => encode(&self.answer(decode(payload)?).await?),
            }
        })
    }

    async fn answer(&self, query: Query) -> Result<Vec<Result<Answer>>> {
        let cluster = &self.env.cluster;
        let until = Instant::now() + Duration::from_millis(query.timeout_ms).min(ATTEMPT + cluster.round_trip() * 2);
        let find = || {
            let view = cluster.view();
            let row = view.pipelines.get(&query.name).map(|each| &each.row).filter(|row| row.launch == query.launch)?;
            Some((row.clone(), Layout::new(row, &view)))
        };
        if find().is_none_or(|(_, layout)| Some(layout.shards) < query.shards) {
            cluster.refresh().await?;
        }
        let (row, layout) = find().ok_or_else(|| no_such_pipeline(&query.name))?;
        if query.shards.is_some_and(|shards| shards != layout.shards) {
            return Err(splitting());
        }
        let (row, layout, budget) = (&row, &layout, &AtomicUsize::new(PAGE_BYTES));
        let needs_one = matches!(query.requests[..], [(_, Request::Await { .. }), ..]);
        let answers = query.requests.into_iter().map(|(shard, request)| async move {
            let at = || format!("partition {}", cluster.partition_of(layout.slots(shard)));
            let Some(port) = cluster.shard(layout, shard) else {
                let leader = cluster.leader(cluster.partition_of(layout.slots(shard))).map(|node| node.to_string());
                return Err(Error {
                    leader,
                    ..Error::new(Code::NotLeader, "this peer does not lead the partition").at(at())
                });
            };
            let leader = Leader { runtime: self, row, layout, shard, port };
            let late = match request {
                Request::Push { .. } => Error::new(Code::Overloaded, "the pipeline takes no events at the moment")
                    .remedy("push the same events again; `keystead pipeline show` names the stage that is behind"),
                _ => Error::new(Code::DeadlineExceeded, "the partition did not answer in time").at(at()),
            };
            clock::timeout_at(until, leader.answer(request, budget)).await.unwrap_or(Err(late))
        });
        Ok(if needs_one { vec![select_all(answers.map(Box::pin)).await.0] } else { join_all(answers).await })
    }
}

impl Leader<'_> {
    /// The pipeline's instance in this shard, while it runs.
    fn endpoint(&self) -> Option<Arc<Endpoint>> {
        let launched = self.runtime.launched(self.layout.launch)?.ok()?;
        launched.hub.endpoint(self.shard).filter(|_| launched.layout.shards == self.layout.shards)
    }

    async fn answer(&self, request: Request, budget: &AtomicUsize) -> Result<Answer> {
        let nodes = self.layout.graph.nodes.len();
        let fits = || check_fit(&self.port.rows, self.layout).is_ok();
        match request {
            Request::Split => self.split_state(),
            _ if self.row.splitting_to.is_some() || !fits() => Err(splitting()),
            Request::Figures => self.figures().await,
            Request::Probe(probe) => self.probe(probe).await,
            _ if !self.is_restored()? => Err(Error::new(Code::Overloaded, "the pipeline is loading its savepoint")
                .remedy("try again; `keystead pipeline show` says what it waits for")),
            Request::Save(order) => self.save(order).await,
            Request::Get { id, key } => self.get(id, key).await,
            Request::Scan { id, from, limit } => self.scan(id, from, limit).await,
            Request::Drain { node, goal } if node < nodes => self.drain(node, goal).await,
            Request::Push { node, push } if node < nodes => self.push(node, push).await,
            Request::Read { node, from, is_final } if node < nodes => self.read(node, from, is_final, budget).await,
            Request::Acknowledge { node, next } if node < nodes => self.acknowledge(node, next).await,
            Request::Await { node, from } if node < nodes => self.await_output(node, from).await,
            Request::Checkpoint { node } if node < nodes => self.checkpoint(node).await,
            _ => Err(unexpected()),
        }
    }
}

fn is_retried(answer: &Result<Answer>) -> bool {
    answer.as_ref().is_err_and(|error| error.code.retry() != Retry::Never && error.code != Code::ResendFrom)
}

fn is_misrouted(error: &Error) -> bool {
    error.code.retry() != Retry::Never && !matches!(error.code, Code::ResendFrom | Code::Overloaded)
}

fn unexpected() -> Error {
    Error::new(Code::ProtocolMismatch, "a pipeline's query and its answer do not match")
}

/// The index of a pipeline's node with this uid and a role that `fits`.
fn find_node(
    row: &PipelineRow,
    uid: &str,
    what: &str,
    fits: impl Fn(&keystead_stream::engine::Role) -> bool,
) -> Result<usize> {
    let nodes = &row.graph.nodes;
    nodes.iter().position(|node| node.uid == uid && fits(&node.role)).ok_or_else(|| {
        let known = nodes.iter().filter(|node| fits(&node.role)).map(|node| node.uid.clone());
        not_found(row, what, uid, known.collect())
    })
}

fn not_found(row: &PipelineRow, what: &str, name: &str, known: Vec<String>) -> Error {
    let remedy = if known.is_empty() { "it has none".to_owned() } else { format!("use one of: {}", known.join(", ")) };
    Error::new(Code::NoSuchJob, format!("pipeline {:?} has no {what} {:?}", row.name, super::errors::cut(name)))
        .remedy(remedy)
}

fn encode<T: Serialize>(message: &T) -> Result<Bytes> {
    encode_tagged(VERSION, message)
}

pub(crate) fn encode_tagged<T: Serialize>(tag: u8, message: &T) -> Result<Bytes> {
    let mut out = vec![tag];
    rmp_serde::encode::write_named(&mut out, message).map_err(|error| Error::internal(error.to_string()))?;
    Ok(out.into())
}

fn decode<T: DeserializeOwned>(payload: &[u8]) -> Result<T> {
    decode_tagged(VERSION, payload)
}

pub(crate) fn decode_tagged<T: DeserializeOwned>(tag: u8, payload: &[u8]) -> Result<T> {
    let body = payload.strip_prefix(&[tag]).ok_or_else(unexpected)?;
    keystead_base::types::msgpack::from_slice(body).map_err(|_| unexpected())
}
