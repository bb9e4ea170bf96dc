//! Jobs that are changed across a savepoint, in the engine's harness.

mod changes;
mod optimizer;
mod random;

use super::job::text_of;
use super::views::write_to_map;
use crate::dataflow;
use crate::tables::CONNECTORS;
use keystead_sql_planner::catalog::Catalog;
use keystead_sql_planner::{self as planner, Settings};
use keystead_sql_streaming::evolution::{self, Options};
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_sql_syntax::{self as syntax, ObjectKind, Statement};
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;
use keystead_stream::testing::{Harness, Setup};
use serde_json::Value as Json;
use std::sync::Arc;

/// The statement that ends a script, with the definitions and settings before it.
pub(crate) struct Script {
    pub(crate) statement: Statement,
    pub(crate) catalog: Catalog,
    pub(crate) settings: Settings,
}

impl Script {
    pub(crate) fn parse(script: &str) -> Script {
        let mut statements = syntax::parse(script).unwrap_or_else(|error| panic!("{script}: {error}"));
        let last = statements.pop().unwrap();
        let mut catalog = Catalog::default();
        let mut settings = Settings::default();
        for statement in statements {
            if let Statement::Set(Some((key, value))) = &statement {
                settings.set(key, value).unwrap();
                continue;
            }
            let Statement::Create(create) = statement else { panic!("{script} does not start with definitions") };
            let entry = planner::define(&create, &catalog, &Functions::default(), CONNECTORS).unwrap();
            catalog.entries.insert(create.name.text, entry);
        }
        Script { statement: last, catalog, settings }
    }
}

/// Plans the insert or the materialized view that ends a script.
pub(crate) fn plan(script: &str, saved: Option<&Plan>) -> Plan {
    let mut script = Script::parse(script);
    if let Some(saved) = saved {
        script.settings.follow(saved);
    }
    plan_with(&script)
}

pub(crate) fn plan_with(Script { statement: last, catalog, settings }: &Script) -> Plan {
    let functions = Functions::default();
    let planned = planner::plan(last, catalog, settings, &functions, &[], CONNECTORS);
    let mut plan = planned.unwrap_or_else(|error| panic!("{:?}: {error}", text_of(last)));
    if let Statement::Create(create) = last {
        assert_eq!(create.kind(), ObjectKind::MaterializedView);
        let view = planner::define(create, catalog, &functions, CONNECTORS).unwrap();
        write_to_map(&mut plan, &create.name.text, &view).unwrap();
    }
    plan
}

struct Job {
    plan: Plan,
    harness: Harness,
}

impl Job {
    fn start(script: &str) -> Job {
        let plan = plan(script, None);
        Job {
            harness: dataflow::testing::start(&plan, &Functions::default(), Setup::batched().partitions(2)).unwrap(),
            plan,
        }
    }

    /// Reads this many rows of each table.
    fn read(&mut self, rows: u64) -> &mut Job {
        for node in &self.plan.nodes {
            if let Op::Scan(scan) = &node.op {
                assert_eq!(self.harness.read(&format!("scan-{}", scan.table.name), rows).unwrap(), rows);
            }
        }
        self
    }

    fn change(&mut self, script: &str, options: Options, may_drop: bool) -> Result<Job> {
        self.continue_with(plan(script, Some(&self.plan)), options, may_drop)
    }

    fn continue_with(&mut self, plan: Plan, options: Options, may_drop: bool) -> Result<Job> {
        let old = self.plan.clone();
        let (mut dataflow, new) = (dataflow::build(&plan, &Functions::default())?, plan.clone());
        dataflow.set_mapper(Arc::new(move |saved, may_drop| {
            let (report, mapping) =
                evolution::compare((saved, &old), &new, options, &Functions::default(), CONNECTORS)?;
            report.check(may_drop).map(|()| mapping)
        }));
        Ok(Job { harness: self.harness.continue_with(dataflow, Setup::restoring().partitions(3), may_drop)?, plan })
    }

    /// The rows of a map after all input, in a fixed order and without their `NULL`s.
    fn finish(&mut self, map: &str) -> Vec<Json> {
        self.harness.run_to_end().unwrap();
        let mut rows = Vec::from_iter(self.harness.map::<Vec<u8>, Json>(map).unwrap().into_values());
        for row in &mut rows {
            row.as_object_mut().unwrap().retain(|_, value| !value.is_null());
            row.sort_all_objects();
        }
        rows.sort_by_cached_key(Json::to_string);
        rows
    }
}
