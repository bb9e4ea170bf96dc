//! Reads and acknowledges the outputs of a subscription, which stay in each shard's outbox until then.
//!
//! A token is: version (1) | launch | node | per shard: 0 if it has not been read, else 1 + the position at which
//! reading continues; all as varints. A token from before a split lacks the new parts.

use super::{Answer, Leader, Query, Request, find_node, unexpected};
use crate::control::no_such_pipeline;
use crate::errors::coded;
use crate::layout::slots_of;
use crate::runtime::Runtime;
use crate::split::SplitRow;
use crate::stored::{OutboxRow, ProgressRow};
use bytes::Bytes;
use futures::future::{BoxFuture, select_all};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_meta::pipelines::{PipelineRow, PipelineState};
use keystead_partition::executor::Commit;
use keystead_stream::engine::{Cursor, Role, Shards, varint};
use keystead_wire::report::{Output, OutputPage};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

const VERSION: u8 = 1;
/// A poll that finds nothing waits this long at the leaders. If it cannot, it pauses, twice as long each time.
const AWAIT_FOR: Duration = Duration::from_millis(200);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(80);
/// A page takes no further shard at this size, so that it stays below gRPC's usual limit of 4 MiB.
const PAGE_BYTES: usize = 1 << 20;
/// What an output takes in a page besides its payload.
const OUTPUT_BYTES: usize = 40;

#[derive(Debug, PartialEq, Eq)]
struct Token {
    launch: u64,
    node: usize,
    /// By shard.
    next: Vec<Option<u64>>,
}

impl Token {
    fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        let positions = self.next.iter().map(|next| next.map_or(0, |next| next + 1));
        [self.launch, self.node as u64].into_iter().chain(positions).for_each(|number| varint::put(&mut out, number));
        out.into()
    }

    /// Continues at the positions of an encoded token of the same subscription.
    fn restore(&mut self, bytes: &[u8], former_counts: &[u32]) -> Option<()> {
        let rest = &mut bytes.strip_prefix(&[VERSION])?;
        let is_own = (varint::take(rest)?, varint::take(rest)?) == (self.launch, self.node as u64);
        for (shard, next) in (0..).zip(&mut self.next) {
            if rest.is_empty() && former_counts.contains(&shard) {
                break;
            }
            *next = varint::take(rest)?.checked_sub(1);
        }
        (is_own && rest.is_empty()).then_some(())
    }
}

impl Runtime {
    fn token(&self, row: &PipelineRow, sink: &str, bytes: Option<&[u8]>) -> Result<Token> {
        let node = find_node(row, sink, "subscription", |role| *role == Role::Subscription)?;
        let shards = self.shards_of(row);
        let mut token = Token { launch: row.launch, node, next: vec![None; shards.count() as usize] };
        if bytes.is_some_and(|bytes| token.restore(bytes, shards.former()).is_none()) {
            let what = format!("the token is not one of subscription {sink:?} in this launch of {:?}", row.name);
            return Err(Error::new(Code::InvalidToken, what).remedy("subscribe without a token"));
        }
        Ok(token)
    }

    pub(crate) async fn read_output(
        &self,
        row: &PipelineRow,
        sink: &str,
        token: Option<Bytes>,
        until: Instant,
    ) -> Result<OutputPage> {
        let is_first = token.is_none();
        let mut token = self.token(row, sink, token.as_deref())?;
        if is_first {
            // A reader that stops within its first outputs then has a token that names the launch.
            return Ok(OutputPage::new(Vec::new(), token.encode(), false));
        }
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        let mut views = self.env.cluster.watch_view();
        loop {
            let view = views.borrow_and_update().clone();
            let now = view.pipelines.get(&row.name).filter(|each| each.row.launch == row.launch);
            let is_final = now.ok_or_else(|| no_such_pipeline(&row.name))?.row.state == PipelineState::Finished;
            let (outputs, is_complete) = self.read_once(row, &mut token, is_final).await?;
            let is_last = is_final && is_complete;
            let pause = backoff.next_delay();
            if is_last || !outputs.is_empty() || Instant::now() + pause >= until {
                return Ok(OutputPage::new(outputs, token.encode(), is_last));
            }
            let next_poll = Instant::now() + pause;
            let has_news = is_complete
                && tokio::select! {
                    biased;
                    changed = views.changed() => changed.is_ok(),
                    awaited = clock::timeout_at(until - pause, self.await_output(row, &token)) => matches!(awaited, Ok(Some(()))),
                };
            if !has_news {
                clock::sleep_until(next_poll).await;
            }
        }
    }

    /// Waits until some shard has outputs after the token. `None` after [`AWAIT_FOR`], or if a leader cannot tell.
    async fn await_output(&self, row: &PipelineRow, token: &Token) -> Option<()> {
        let (cluster, shards, mut by_peer) = (&self.env.cluster, self.shards_of(row), BTreeMap::<_, Vec<_>>::new());
        for shard in 0..shards.count() {
            let request = Request::Await { node: token.node, from: (*token.next.get(shard as usize)?)? };
            let leader = cluster.leader(cluster.partition_of(slots_of(&shards, shard)))?;
            by_peer.entry(leader).or_default().push((shard, request));
        }
        let (launch, shards, timeout_ms) = (row.launch, Some(shards.count()), AWAIT_FOR.as_millis() as u64);
        let call = |(node, requests)| -> Option<BoxFuture<'_, Result<Vec<Result<Answer>>>>> {
            let query = Query { name: row.name.clone(), launch, shards, timeout_ms, requests };
            if node == cluster.me() {
                return Some(Box::pin(self.answer(query)));
            }
            let (runtime, permit) = (self.myself.upgrade()?, self.env.awaiting.clone().try_acquire_owned().ok()?);
            // The other peer goes on waiting when this future is dropped, so a task keeps the permit.
            let call = async move { (runtime.call(node, query).await, drop(permit)).0 };
            Some(Box::pin(async { clock::spawn(call).await.map_err(|_| unexpected())? }))
        };
        let calls: Vec<_> = by_peer.into_iter().map(call).collect::<Option<_>>()?;
        select_all(calls).await.0.ok()?.pop()?.ok().map(drop)
    }

    /// Asks every shard once, and says whether all have answered with all that they have.
    async fn read_once(&self, row: &PipelineRow, token: &mut Token, is_final: bool) -> Result<(Vec<Output>, bool)> {
        let shards = self.shards_of(row);
        token.next.resize(token.next.len().max(shards.count() as usize), None);
        let mut order: Vec<u32> = (0..shards.count()).collect();
        // The first shards fill the page, so each must get its turn.
        order.rotate_left((self.env.random.next_u64() % token.next.len().max(1) as u64) as usize);
        let read = |at: &u32| (*at, Request::Read { node: token.node, from: token.next[*at as usize], is_final });
        let answers = self.ask(row, &shards, order.iter().map(read).collect(), Instant::now()).await;
        let (mut page, mut bytes, mut is_complete) = (Vec::new(), 0, true);
        let is_past =
            |(_, answer): &(&u32, &Result<Answer>)| matches!(answer, Ok(Answer::Outputs { has_older: false, .. }));
        let past = BTreeSet::from_iter(order.iter().zip(&answers).filter(is_past).map(|(shard, _)| *shard));
        for (shard, answer) in order.into_iter().zip(answers) {
            if bytes >= PAGE_BYTES || super::is_retried(&answer) || could_overtake(&shards, shard, &past) {
                is_complete = false;
                continue;
            }
            let Answer::Outputs { outputs, next, has_more, .. } = answer? else { return Err(unexpected()) };
            bytes += outputs.iter().map(|output| OUTPUT_BYTES + output.json.len()).sum::<usize>();
            page.extend(outputs);
            token.next[shard as usize] = Some(next);
            is_complete &= !has_more;
        }
        Ok((page, is_complete))
    }

    pub(crate) async fn acknowledge_output(
        &self,
        row: &PipelineRow,
        sink: &str,
        token: &[u8],
        until: Instant,
    ) -> Result<()> {
        let Token { node, next, .. } = self.token(row, sink, Some(token))?;
        let read = (0..).zip(next).filter_map(|(shard, next)| Some((shard, next.filter(|next| *next > 0)?)));
        let requests = read.map(|(shard, next)| (shard, Request::Acknowledge { node, next })).collect();
        // Ancestors first, or after an error a new subscriber could get a key's older outputs without the newer ones.
        for requests in by_generation(&self.shards_of(row), requests) {
            let (_, answers) = self.ask_across_splits(row, &|_| requests.clone(), until).await;
            answers.into_iter().try_for_each(|answer| answer.map(drop))?;
        }
        Ok(())
    }
}

/// Groups items by the split that created their shard, oldest first.
fn by_generation<T>(shards: &Shards, mut items: Vec<(u32, T)>) -> Vec<Vec<(u32, T)>> {
    let counts = shards.former().iter().copied().chain([u32::MAX]);
    counts.map(|count| items.extract_if(.., |(shard, _)| *shard < count).collect()).collect()
}

/// Whether a shard's ancestors may have unread outputs for its keys. `past` are the shards that have none.
fn could_overtake(shards: &Shards, shard: u32, past: &BTreeSet<u32>) -> bool {
    let mut ancestors = std::iter::successors(shards.parent(shard), |shard| shards.parent(*shard));
    ancestors.any(|ancestor| !past.contains(&ancestor))
}

impl Leader<'_> {
    pub(super) async fn await_output(&self, node: usize, from: u64) -> Result<Answer> {
        let endpoint = self.endpoint().ok_or_else(|| Error::new(Code::NotReady, "the pipeline does not run here"))?;
        loop {
            let stepped = endpoint.stepped.notified();
            if OutboxRow::first_end(&self.port.rows, self.layout.outbox(node), from).is_some() {
                return Ok(Answer::Awaited);
            }
            stepped.await;
        }
    }

    /// Committed outputs are valid from any replica. Only "there are no more" needs a leadership check.
    pub(super) async fn read(
        &self,
        node: usize,
        from: Option<u64>,
        is_final: bool,
        budget: &AtomicUsize,
    ) -> Result<Answer> {
        if is_final {
            self.port.confirm().await?;
        }
        let rows = &self.port.rows;
        let acknowledged = || ProgressRow::load(rows, self.layout.progress(node), self.shard).map(|row| row.position);
        let first = from.map_or_else(acknowledged, Ok)?;
        let (graph, split) = (&self.layout.graph, SplitRow::load(rows, self.layout)?);
        let first_end = OutboxRow::first_end(rows, self.layout.outbox(node), first);
        let has_older = graph.inputs(node).any(|edge| split.has_older(graph.edges[edge].from, first_end));
        let (mut outputs, mut next, mut has_more) = (Vec::new(), first, false);
        'rows: while let Some(row) = OutboxRow::load(rows, self.layout.outbox(node), next, 1)?.pop() {
            for records in row.chunks.iter().map(|chunk| &chunk.records) {
                let mut cursor = Cursor::default();
                while let Some(record) = cursor.read(records).map_err(|error| coded(&error))? {
                    has_more = budget.load(Relaxed) == 0;
                    if has_more {
                        break 'rows;
                    }
                    if record.position >= next {
                        budget.store(budget.load(Relaxed).saturating_sub(OUTPUT_BYTES + record.payload.len()), Relaxed);
                        let (position, time, json) = (record.position, record.time, records.slice_ref(record.payload));
                        outputs.push(Output::new(self.shard, position, time, json));
                        next = position + 1;
                    }
                }
            }
            next = row.end;
        }
        // Checked last: an acknowledgement that was applied during the read may have deleted rows in front of it.
        if acknowledged()? > first {
            let what = "outputs after the token have been acknowledged and deleted";
            let error = Error::new(Code::Compacted, what).remedy("subscribe with a newer token, or without one");
            return Err(if from.is_some() { error } else { Error { code: Code::Overloaded, ..error } });
        }
        if self.port.has_ended() {
            return Err(Error::new(Code::NoLeader, "the partition's leader has changed"));
        }
        Ok(Answer::Outputs { outputs, next, has_more, has_older })
    }

    pub(super) async fn acknowledge(&self, node: usize, next: u64) -> Result<Answer> {
        let (layout, rows) = (self.layout, &self.port.rows);
        let only_writer = self.runtime.env.exclusive((layout.launch, self.shard, Some(node))).await;
        let before = ProgressRow::load(rows, layout.progress(node), self.shard)?;
        if next <= before.position {
            return Ok(Answer::Acknowledged);
        }
        let stored = OutboxRow::load(rows, layout.outbox(node), 0, usize::MAX)?;
        if stored.last().is_none_or(|last| last.end < next) {
            // Only a deposed leader, or a token from before the grid was restored, can be ahead of the outbox.
            self.port.confirm().await?;
            let what = "the token is ahead of the subscription's output";
            return Err(Error::new(Code::InvalidToken, what).remedy("subscribe without a token"));
        }
        let (mut commit, mut after) = (Commit::default(), ProgressRow { position: next, ..before.clone() });
        for row in stored.iter().filter(|row| row.end <= next) {
            commit.writes.delete(&OutboxRow::key(layout.outbox(node), row.end));
            after.events_in += row.count();
        }
        after.events_out = after.events_in;
        after.store(layout.progress(node), self.shard, &mut commit.writes)?;
        // The lock outlives a caller that gives up, so that the next acknowledgement reads what this one wrote.
        let (gate, env) = (self.gate()?, self.runtime.env.clone());
        let revision = env.cluster.view().pipelines.get(&layout.name).map_or(0, |each| each.revision);
        let committing = clock::spawn(async move { (gate.commit(&env, revision, commit).await, drop(only_writer)).0 });
        committing.await.map_err(|_| Error::new(Code::OutcomeUnknown, "the peer stopped during the commit"))??;
        self.runtime.env.count(layout, node, &before, &after);
        if let Some(endpoint) = self.endpoint() {
            endpoint.shared().meters.entry(node).or_default().add(after.events_in - before.events_in, Instant::now());
            endpoint.wake.notify_one();
        }
        Ok(Answer::Acknowledged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_has_golden_bytes_and_fits_only_its_subscription() {
        let token = Token { launch: 300, node: 2, next: vec![None, Some(0), Some(127)] };
        assert_eq!(&token.encode()[..], b"\x01\xac\x02\x02\x00\x01\x80\x01");
        let restored = |launch, node, shards| {
            let mut empty = Token { launch, node, next: vec![None; shards] };
            empty.restore(&token.encode(), &[]).map(|()| empty)
        };
        assert_eq!(
            [restored(301, 2, 3), restored(300, 1, 3), restored(300, 2, 2), restored(300, 2, 4)],
            [None, None, None, None]
        );
        let mut after_split = Token { launch: 300, node: 2, next: vec![None; 6] };
        assert_eq!(after_split.restore(&token.encode(), &[3]), Some(()));
        assert_eq!(after_split.next, [&token.next[..], &[None; 3]].concat());
        assert_eq!(restored(300, 2, 3), Some(token));
    }

    #[test]
    fn a_shard_is_acknowledged_in_a_later_round_than_its_parent() {
        let shards = Shards::new(&[2, 6], 12);
        let rounds = by_generation(&shards, (0..12).map(|shard| (shard, ())).collect());
        let round_of = |shard| rounds.iter().position(|round| round.contains(&(shard, ()))).unwrap();
        assert!((2..12).all(|shard| round_of(shards.parent(shard).unwrap()) < round_of(shard)), "{rounds:?}");
    }
}
