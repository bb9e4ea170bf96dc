//! The pipeline under test: sources, three keyed exchanges, and every kind of sink.
//!
//! ```text
//! generator, push -> accounts -> totals (windows) -> summaries (windows) -> files
//!                       |          +-> files
//!                       +-> files, a subscription, a map
//! ```

use super::files::Folders;
use super::workload::{Entry, Origin, Poison, Posting, SUMMARY_MS, Sum, TOTAL_MS, Workload, branch_of, region_of};
use crate::runner::PLANNED_PANIC;
use keystead::stream::engine::{Cache, Context, Operator, Record, StateId, StateSpec, StateView};
use keystead::stream::{
    Aggregate, Collector, Disorder, Error, ErrorPolicy, Generator, KeyFormat, Pipeline, Process, Result, StageSpec,
    Stream, Subscription, ToMap, Tumbling, Unkeyed, Windowed, decode_event, describe_event,
};
use std::sync::Arc;
use std::time::Duration;

/// The pipeline's kind and name.
pub(super) const NAME: &str = "ledger";
/// The kind and name of the pipeline that is restored from its savepoint.
pub(super) const COPY: &str = "ledger-copy";
pub(super) const PUSH: &str = "pushed";
/// The first stage, whose state is queried.
pub(super) const ACCOUNTS: &str = "accounts";
pub(super) const WINDOW_STAGES: [&str; 2] = ["totals", "summaries"];
pub(super) const SUBSCRIPTION: &str = "postings";
/// The map with each account's latest balance.
pub(super) const BALANCES: &str = "balances";

/// Defines the pipeline on one peer.
pub(super) fn define(pipeline: &Pipeline, kind: &str, workload: Workload, folders: &Folders, host: &str) {
    pipeline.on_error(ErrorPolicy::DeadLetter).commit_interval(Duration::from_millis(workload.commit_ms));
    let Some(entries) = entries(pipeline, workload) else { return pipeline.refuse(Error::failed("no source")) };
    let linger = Duration::from_millis(workload.linger_ms);
    let tumbling = |ms: i64| Tumbling::of(Duration::from_millis(ms.cast_unsigned()));

    let postings = entries.key_by(|entry| entry.account).transform(ACCOUNTS, accounts());
    let postings = match workload.seed % 3 {
        // After a split, a key's postings are then in two shards' stages.
        0 => postings.process("forwards", |_| Forwards).map(|posting| posting),
        _ => postings,
    };
    postings.sink("journal", folders.journal.sink(host, linger));
    if kind == NAME {
        postings.sink(SUBSCRIPTION, Subscription::new());
    }
    let map = if kind == NAME { BALANCES } else { COPY };
    postings.map(|posting| (posting.account, posting.balance)).sink(BALANCES, ToMap::new(map));

    let by_branch = postings.map(|posting| posting.id).key_by(|id| branch_of(*id));
    let totals = by_branch.window(tumbling(TOTAL_MS)).aggregate(WINDOW_STAGES[0], Summing(|id: &u64| Sum::of(*id)));
    totals.sink("total-files", folders.totals.sink(host, linger));

    let by_region = totals.key_by(|total| region_of(total.key)).window(tumbling(SUMMARY_MS));
    let summaries = by_region.aggregate(WINDOW_STAGES[1], Summing(|total: &Windowed<u64, Sum>| total.value));
    summaries.sink("summary-files", folders.summaries.sink(host, linger));
}

fn entries(pipeline: &Pipeline, workload: Workload) -> Option<Stream<Entry>> {
    let disorder = Disorder::up_to(Duration::from_millis(workload.disorder_ms));
    let generated = (workload.splits > 0).then(|| {
        let count = workload.is_bounded.then(|| workload.count());
        let generator = Generator::new(count, move |index| workload.entry(Origin::Generator, index));
        pipeline.source("generated", generator.rate(workload.rate).splits(workload.splits))
    });
    let pushed = workload.has_push.then(|| pipeline.push::<Entry>(PUSH));
    let sources = generated.into_iter().chain(pushed);
    let timed = sources.map(|source| Stream::from(source.event_time(|entry| entry.time, disorder)));
    let all = timed.reduce(|all, source| all.union(&source))?;
    Some(all.filter(move |entry| workload.counts(entry)).try_map(|entry| match entry.poison {
        Some(Poison::Source) => Err(Error::failed("a planned failure in the source")),
        _ => Ok(entry),
    }))
}

struct Forwards;

impl Process<Posting> for Forwards {
    type Out = Posting;

    fn on_event(&mut self, posting: Posting, cx: &mut Unkeyed<'_, Posting>) -> Result<()> {
        cx.emit(posting);
        Ok(())
    }
}

fn accounts() -> StageSpec<Posting> {
    let state = StateSpec { name: "balance".to_owned(), kind: "sum/1".to_owned(), key: Some(KeyFormat::U64) };
    let view: StateView = Arc::new(|rows, _| Ok(rows.first().map(|(_, value)| value.to_vec())));
    StageSpec {
        label: "balances".to_owned(),
        states: vec![(state, view)],
        create: Arc::new(|next| Box::new(Accounts { balances: Cache::new(StateId(0)), next })),
    }
}

/// Adds each entry to its account's balance, and compares its time with the watermark to the millisecond.
struct Accounts {
    balances: Cache<Sum>,
    next: Box<dyn Collector<Posting>>,
}

impl Operator for Accounts {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let Entry { id, account, time, poison, memo } = decode_event(record.payload)?;
        let balance = self.balances.entry(cx, record.scope, &[])?.get_or_insert_default();
        balance.add(Sum::of(id));
        let posting = Posting { id, account, balance: *balance, is_late: time < cx.watermark(), memo };
        self.next.collect(posting, record.time, cx.output())?;
        match poison {
            None => Ok(()),
            Some(Poison::Panic) => panic!("{PLANNED_PANIC}"),
            Some(_) => Err(Error::failed("a planned failure in a stage")),
        }
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.balances.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.balances.bytes()
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<Entry>(record)
    }
}

/// Adds up the sums that a function gives for the events.
struct Summing<F>(F);

impl<T, F: Fn(&T) -> Sum + Send + Sync + 'static> Aggregate<T> for Summing<F> {
    type Acc = Sum;
    type Out = Sum;

    fn accumulator(&self) -> Sum {
        Sum::default()
    }

    fn add(&self, sum: &mut Sum, event: &T) -> Result<()> {
        sum.add(self.0(event));
        Ok(())
    }

    fn merge(&self, sum: &mut Sum, other: &Sum) -> Result<()> {
        sum.add(*other);
        Ok(())
    }

    fn result(&self, sum: &Sum) -> Result<Sum> {
        Ok(*sum)
    }
}
