//! A session's transaction, and the blocks of a script. A Postgres connection manages its blocks itself.

use super::{Error, Outcome, Result, Session};
use keystead_pg::syntax::{Control, Parser};
use keystead_sql_syntax::{Grid, GridStatement, Statement};
use keystead_sql_tables::Transaction;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Whether a statement may change the grid.
pub(crate) fn is_write(statement: &Statement) -> bool {
    use Statement::{Describe, Explain, Query, Reset, Set, Show, Transaction};
    if let Statement::Grid(GridStatement(grid)) = statement {
        return !grid.only_reads();
    }
    !matches!(statement, Query(_) | Explain(_) | Show(_) | Describe(_) | Set(_) | Reset(_) | Transaction(_))
}

/// Whether a statement has done what no transaction undoes. An `INSERT` without a count of rows is a job.
pub(crate) fn is_permanent(statement: &Statement, outcome: &Outcome) -> bool {
    let truncates = matches!(statement, Statement::Grid(GridStatement(grid)) if matches!(**grid, Grid::Truncate(_)));
    is_write(statement) && (outcome.count.is_none() || outcome.is_piped) && !truncates
}

impl Session {
    /// Opens a transaction, in which the following statements run.
    pub(crate) fn begin(&mut self) -> Result<Arc<dyn Transaction>> {
        let transaction = self.shared.host.any_store()?.begin();
        self.enter(Some(transaction.clone()));
        Ok(transaction)
    }

    /// Has the following statements run in this transaction, or in none.
    pub(crate) fn enter(&mut self, transaction: Option<Arc<dyn Transaction>>) {
        self.shared = Arc::new(self.shared.within(transaction));
        self.direct = self.shared.direct(self.number);
    }
}

/// The statements that manage blocks, by their positions. Any peer may run a client's next script, so a block cannot
/// outlast one.
pub(super) fn controls(pieces: &[&str], statements: &[Statement]) -> Result<BTreeMap<usize, Control>> {
    let (mut controls, mut is_open) = (BTreeMap::new(), false);
    for (at, _) in statements.iter().enumerate().filter(|(_, it)| matches!(it, Statement::Transaction(_))) {
        let control = match pieces.get(at).map(|piece| Parser::new(piece).control()) {
            Some(Ok(Some(control))) => control,
            Some(Err(keystead_pg::Error::State(_, cause))) => {
                return Err(Error::invalid(cause, "correct the statement"));
            }
            _ => continue,
        };
        match control {
            Control::Begin(_) if !is_open => is_open = true,
            Control::End { is_chained: false, .. } if is_open => is_open = false,
            Control::Savepoint(_) | Control::Release(_) | Control::RollbackTo(_) if is_open => {}
            _ => continue,
        }
        controls.insert(at, control);
    }
    if is_open {
        return Err(Error::invalid("the script ends inside a transaction", OUTSIDE_REMEDY));
    }
    Ok(controls)
}

pub(super) const OUTSIDE_REMEDY: &str = "send BEGIN and its COMMIT in one script, or use a Postgres client";

/// A script's open block. An error ends the script, and so rolls it back.
#[derive(Default)]
pub(super) struct Block {
    transaction: Option<Arc<dyn Transaction>>,
    is_read_only: bool,
    /// The number of its statements so far that cannot be undone.
    permanent: usize,
    /// Each with the transaction's position and that number.
    savepoints: Vec<(String, usize, usize)>,
}

impl Block {
    pub(super) fn admit(&self, statement: &Statement) -> Result<()> {
        if self.is_read_only && is_write(statement) {
            return Err(Error::invalid("cannot write in a read-only transaction", "leave out READ ONLY"));
        }
        Ok(())
    }

    pub(super) fn note(&mut self, statement: Option<&Statement>, outcome: &Outcome) {
        self.permanent += usize::from(statement.is_some_and(|statement| is_permanent(statement, outcome)));
    }

    fn find(&self, name: &str) -> Result<usize> {
        let at = self.savepoints.iter().rposition(|(other, ..)| other == name);
        at.ok_or_else(|| Error::invalid(format!("savepoint {name:?} does not exist"), "set it with SAVEPOINT"))
    }

    fn roll_back(&self, position: usize, permanent: usize) -> Outcome {
        if let Some(transaction) = &self.transaction {
            transaction.roll_back_to(position);
        }
        let is_whole = permanent == self.permanent;
        let warnings = Vec::from_iter((!is_whole).then(|| keystead_pg::server::PARTLY_UNDONE.to_owned()));
        Outcome { warnings, ..Outcome::done("ROLLBACK") }
    }

    pub(super) async fn run(&mut self, session: &mut Session, control: &Control) -> Result<Outcome> {
        Ok(match control {
            Control::Begin(modes) => {
                let transaction = session.begin()?;
                if modes.wants_snapshot() {
                    transaction.use_snapshot();
                }
                let is_read_only = modes.is_read_only == Some(true);
                *self = Block { transaction: Some(transaction), is_read_only, ..Block::default() };
                Outcome::done("BEGIN")
            }
            Control::End { is_rollback, .. } => {
                let ended = std::mem::take(self);
                session.enter(None);
                match ended.transaction.as_ref().filter(|_| !is_rollback) {
                    Some(transaction) => transaction.commit().await.map(|()| Outcome::done("COMMIT"))?,
                    None => ended.roll_back(0, 0),
                }
            }
            Control::Savepoint(name) => {
                let position = self.transaction.as_ref().map_or(0, |it| it.position());
                self.savepoints.push((name.clone(), position, self.permanent));
                Outcome::done("SAVEPOINT")
            }
            Control::Release(name) => {
                self.savepoints.truncate(self.find(name)?);
                Outcome::done("RELEASE")
            }
            Control::RollbackTo(name) => {
                let at = self.find(name)?;
                self.savepoints.truncate(at + 1);
                self.roll_back(self.savepoints[at].1, self.savepoints[at].2)
            }
            _ => return Err(Error::invalid("the statement needs a Postgres connection", "leave it out")),
        })
    }
}
