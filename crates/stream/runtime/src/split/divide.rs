//! Divides one shard's own rows among its parts. Keyed state and timers stay where they are.
//!
//! The first commit shuts out every instance of the old shards, so the rows no longer change. The parts' rows follow
//! from those alone, and a new leader writes them again. The last commit changes the shard's own.

use super::backlog::Backlog;
use super::row::{Older, SplitRow};
use crate::layout::Layout;
use crate::runtime::Env;
use crate::shard::ShardPort;
use crate::stored::{self, CutRow, ProgressRow, damaged};
use keystead_base::clock::{ThreadKind, run_on};
use keystead_base::error::{Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_partition::executor::Commit;
use keystead_partition::journal::{self, Change, Follower, Following};
use keystead_partition::rows::slot_of_row;
use keystead_stream::engine::rows::{self, Table, Writes};
use keystead_stream::engine::{Keyless, Role, Scope};

/// What is copied in one commit, besides its last row.
const PAGE_BYTES: usize = 256 << 10;

struct Division<'a> {
    env: &'a Env,
    before: &'a Layout,
    after: &'a Layout,
    shard: u32,
    port: ShardPort,
    /// The first is the shard itself, with fewer slots.
    parts: Vec<(u32, ShardPort)>,
}

pub(super) async fn divide(env: &Env, (before, after): (&Layout, &Layout), shard: u32, port: ShardPort) -> Result<()> {
    let stored = || SplitRow::load(&port.rows, before);
    let is_done = |row: &SplitRow| (row.shards, row.is_divided) >= (after.shards, true);
    if is_done(&stored()?) {
        return Ok(());
    }
    let _no_instance = env.exclusive((before.launch, shard, None)).await;
    if stored()?.shards == before.shards {
        let gate = env.gates.get(before, shard, &port)?;
        gate.enroll(env).await?;
        gate.retire().await;
    }
    // Waits out the commits whose callers have given up.
    port.commit(Commit::default()).await?;
    let row = stored()?;
    if is_done(&row) {
        return Ok(());
    }
    let parts = (shard..after.shards).step_by(before.shards as usize);
    let parts = parts.map(|part| (part, port.of_part(after.slots(part)))).collect();
    let division = Division { env, before, after, shard, port, parts };
    if row.shards != after.shards {
        division.begin().await?;
    }
    for (part, port) in &division.parts[1..] {
        division.fill(*part, port).await?;
    }
    division.copy_backlogs().await?;
    division.end().await
}

impl Division<'_> {
    fn nodes(&self) -> std::ops::Range<usize> {
        0..self.before.graph.nodes.len()
    }

    /// The sources that follow a map, with their nodes.
    fn followers(&self) -> Result<Vec<(usize, Follower)>> {
        let of = |node| self.port.rows.follower(self.before.id(node)).map(|it| it.map(|follower| (node, follower)));
        self.nodes().filter_map(|node| of(node).transpose()).collect()
    }

    /// The parts join their journals. A second follower of the old journal marks that moment in it.
    async fn begin(&self) -> Result<()> {
        let mut commit = Commit::default();
        SplitRow { shards: self.after.shards, is_divided: false, older: Vec::new() }
            .store(self.after, &mut commit.writes);
        for (node, follower) in self.followers()? {
            let part = |(_, port): &(u32, ShardPort)| {
                ((self.after.id(node), port.rows.slots), Following::Continue(follower.clone()))
            };
            commit.followers.extend(self.parts.iter().map(part));
            let mark = Following::Join(follower.map, follower.pipeline.clone());
            commit.followers.push(((self.before.progress(node), follower.slots), mark));
        }
        self.env.commit(&self.port, commit).await
    }

    /// A stage's progress. The marks of records from a restore are left out, since their sender's number gets a shard.
    fn progress(&self, node: usize, sender: u32) -> Result<ProgressRow> {
        let mut progress = ProgressRow::load(&self.port.rows, self.before.progress(node), sender)?;
        for (marks, edge) in progress.marks.iter_mut().zip(self.before.graph.inputs(node)) {
            marks.truncate(self.before.sender_count(edge) as usize);
        }
        Ok(progress)
    }

    /// The splits of a source that a part takes over.
    fn splits_of(&self, node: usize, part: u32) -> Vec<u32> {
        let is_source = matches!(self.after.graph.nodes[node].role, Role::Source { .. });
        if is_source { self.after.senders(node, part) } else { Vec::new() }
    }

    async fn fill(&self, part: u32, port: &ShardPort) -> Result<()> {
        let (layout, own, mut writes) = (self.after, &self.port.rows, Writes::default());
        CutRow::load(own, layout)?.store(layout, &mut writes);
        SplitRow { shards: layout.shards, is_divided: true, older: Vec::new() }.store(layout, &mut writes);
        if stored::is_restored(own, layout)? {
            stored::mark_restored(layout, &mut writes);
        }
        for (node, spec) in layout.graph.nodes.iter().enumerate() {
            let (id, mut prefixes) = (layout.progress(node), Vec::new());
            // What a split leaves out after a restore is in a row behind its progress.
            prefixes.extend(self.splits_of(node, part).into_iter().map(|split| ProgressRow::key(id, split)));
            if layout.stage_in(node, part).is_some() {
                let ProgressRow { watermark, ended, marks, checkpoint, .. } = self.progress(node, self.shard)?;
                let marks = if planted(Bug::FreshMarks) { Vec::new() } else { marks };
                ProgressRow { watermark, ended, marks, checkpoint, ..ProgressRow::default() }.store(
                    id,
                    part,
                    &mut writes,
                )?;
                let keyless = |table, id| rows::key(table, id, Scope::OPERATOR, &[]);
                // Among the timers without a key are the sweeps of expired state.
                prefixes.push(keyless(Table::Timer, layout.id(node)));
                let copied = (0..spec.states.len())
                    .filter(|at| Keyless::of(&spec.role, &spec.states[*at]) == Keyless::AreCopied);
                prefixes.extend(copied.map(|state| keyless(Table::State, layout.state(node, state))));
            }
            for prefix in prefixes {
                let mut after = None;
                while let Some((row, value)) = own.scan(&prefix, after.as_deref(), 1)?.pop() {
                    writes.put(&row, &value);
                    self.commit_if_full(port, &mut writes).await?;
                    after = Some(row);
                }
            }
            self.commit_if_full(port, &mut writes).await?;
        }
        self.env.commit(port, Commit { writes, ..Commit::default() }).await
    }

    async fn commit_if_full(&self, port: &ShardPort, writes: &mut Writes) -> Result<()> {
        if writes.as_bytes().len() < PAGE_BYTES {
            return Ok(());
        }
        self.env.commit(port, Commit { writes: std::mem::take(writes), ..Commit::default() }).await
    }

    /// Gives each part its changes from the old journal, up to the mark.
    async fn copy_backlogs(&self) -> Result<()> {
        for (node, mut follower) in self.followers()? {
            let end = self.port.rows.follower(self.before.progress(node))?.ok_or_else(|| damaged("follower"))?.position;
            while follower.position < end && !planted(Bug::SkipBacklog) {
                let (replica, journal, first) = (self.port.rows.replica.clone(), follower.journal(), follower.position);
                let read = move || {
                    let (mut page, mut position) = (Vec::<Change>::new(), first);
                    while position < end.min(first + PAGE_BYTES as u64) {
                        let changes = journal::read(&replica, journal, position)?;
                        position = changes.last().ok_or_else(super::splitting)?.end;
                        page.extend(changes.into_iter().filter(|change| change.end <= end));
                    }
                    Ok::<_, Error>((page, position))
                };
                let (page, mut commit);
                (page, follower.position) = run_on(&self.env.threads, ThreadKind::Bulk, read).await??;
                commit = Commit::default();
                for (_, ShardPort { rows, .. }) in &self.parts {
                    let is_its = |change: &&Change| slot_of_row(&change.row).is_some_and(|it| rows.slots.contains(it));
                    Backlog::of(rows, self.after, node).put(page.iter().filter(is_its), &mut commit.writes);
                }
                self.env.commit(&self.port, commit).await?;
            }
        }
        Ok(())
    }

    async fn end(&self) -> Result<()> {
        let (layout, mut commit, mut older) = (self.after, Commit::default(), Vec::new());
        for node in self.nodes() {
            let id = layout.progress(node);
            for split in self.parts[1..].iter().flat_map(|(part, _)| self.splits_of(node, *part)) {
                commit.writes.delete(&ProgressRow::key(id, split));
                commit.writes.delete(&stored::seen_key(id, split));
            }
            older.push(match layout.stage_in(node, self.shard) {
                Some(sender) => {
                    let progress = self.progress(node, sender)?;
                    progress.store(id, sender, &mut commit.writes)?;
                    Older { position: progress.position, end: None }
                }
                None => Older { position: 0, end: Some(0) },
            });
        }
        for (node, follower) in self.followers()? {
            let ids = [layout.id(node), layout.progress(node)];
            commit.followers.extend(ids.map(|id| ((id, follower.slots), Following::Leave)));
        }
        let mut row = SplitRow { shards: layout.shards, is_divided: true, older };
        row.find_ends(&self.port.rows, layout, self.shard)?;
        row.store(layout, &mut commit.writes);
        self.env.commit(&self.port, commit).await
    }
}
