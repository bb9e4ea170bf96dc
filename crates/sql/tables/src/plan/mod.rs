//! Cached plans of small statements: reads and writes by key or index, and `INSERT ... VALUES`.
//!
//! A plan is made from a statement's [`Template`], and holds for one version of the metadata. It answers only when its
//! arguments leave no doubt. Otherwise it changes nothing, and the statement is planned in full, which also words errors.

mod cache;
mod operand;
mod read;
mod template;
mod write;

pub use cache::Plans;
pub use operand::Operand;
pub use read::{Comparison, Operator, Read};
pub use template::Template;
pub use write::{Rows, Setting, Write};

use crate::writer::Work;
use crate::{Gate, Need, Target};
use keystead_sql_streaming::budget::{Budget, size, within};
use keystead_sql_streaming::data::{Column, Row, SqlType, Value};
use keystead_stream::{Result, Timestamp};
use operand::Arguments;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The bytes of a plan's arguments, and of the rows that it reads. More is left to the budget of a batch query.
const MAX_BYTES: usize = 1 << 20;

/// Counts values up to [`MAX_BYTES`].
#[derive(Default)]
struct Room(AtomicUsize);

impl Room {
    fn takes(&self, values: &[Value]) -> bool {
        let bytes = size::of_row(values);
        self.0.fetch_add(bytes, Relaxed) + bytes <= MAX_BYTES
    }
}

/// How a statement runs.
pub struct Plan {
    /// Its table.
    pub target: Arc<Target>,
    /// The columns of its result, each with whether it has a time zone.
    pub columns: Option<Vec<(Column, bool)>>,
    /// What it does.
    pub body: Body,
}

/// What a statement does.
pub enum Body {
    /// `SELECT`.
    Read(Read),
    /// `INSERT`, `UPDATE` or `DELETE`.
    Write(Write),
}

/// What a statement has done.
pub struct Answer {
    /// The kind of statement.
    pub tag: &'static str,
    /// Its result.
    pub rows: Vec<Row>,
    /// The rows that it has written.
    pub count: Option<u64>,
}

/// What the cache has for a template.
pub enum Cached {
    /// The plan for the present metadata.
    Plan(Arc<Plan>),
    /// Such statements are planned in full.
    Unsuited,
    /// Nothing yet.
    Unknown,
}

/// One session's way to the peer's plans.
#[derive(Clone)]
pub struct Direct {
    /// The grid, with the session's roles.
    pub gate: Arc<dyn Gate>,
    /// The peer's plans.
    pub plans: Arc<Plans>,
    /// A random number of the session.
    pub number: u32,
    /// The memory of one statement.
    pub memory_bytes: usize,
}

impl Plan {
    /// Whether it changes the table.
    pub fn is_write(&self) -> bool {
        matches!(self.body, Body::Write(_))
    }

    /// Whether keys or an index lead to its rows.
    pub fn has_path(&self) -> bool {
        match &self.body {
            Body::Read(read) => read::has_path(&self.target, &read.comparisons, &read.order),
            Body::Write(Write { rows: Rows::Selected(comparisons), .. }) => {
                read::has_path(&self.target, comparisons, &[])
            }
            Body::Write(_) => true,
        }
    }
}

impl Direct {
    /// Finds a plan that the session may run.
    pub async fn find(&self, template: &Template) -> Result<Cached> {
        let store = self.gate.open(Need::Session)?;
        let cached = match self.plans.get(template) {
            // It does no harm if this is out of date.
            Some((version, None)) if version >= store.known_version() => Cached::Unsuited,
            Some((version, Some(plan))) if version == store.metadata_version().await? => Cached::Plan(plan),
            _ => Cached::Unknown,
        };
        if let Cached::Plan(plan) = &cached {
            let map = plan.target.map();
            self.gate.open(if plan.is_write() { Need::Write(map) } else { Need::Read(map) })?;
        }
        Ok(cached)
    }

    /// Runs a plan. Without an answer it has changed no row.
    pub fn run<'a>(
        &'a self,
        plan: &'a Plan,
        template: &'a Template,
        parameters: &'a [(Value, SqlType)],
    ) -> Work<'a, Option<Answer>> {
        Box::pin(async move {
            let map = plan.target.map();
            let need = if plan.is_write() { Need::Write(map) } else { Need::Read(map) };
            let (store, rows) = (self.gate.open(need)?, self.gate.rows(need)?);
            let now = Timestamp(store.clock_ms().cast_signed());
            let arguments = Arguments { template, parameters, now, copied: Room::default() };
            let answer = match &plan.body {
                Body::Read(read) => read.run(rows, &plan.target, &arguments).await?,
                Body::Write(write) => {
                    within(Budget::new(self.memory_bytes), write.run(self, rows, &plan.target, &arguments)).await?
                }
            };
            Ok(answer.inspect(|_| store.count_cached()))
        })
    }
}
