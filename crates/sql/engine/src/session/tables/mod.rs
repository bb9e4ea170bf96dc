//! Tables of the grid: their maps, the statements that write them, and the views that follow them.

mod cached;
mod copy;
mod definitions;
mod dependencies;
mod hashes;
mod indexes;
mod replace;
mod store;
mod streams;
mod subscribe;
mod writes;
mod zones;

pub(super) use definitions::check_altered;
pub(super) use hashes::job_of_hashes;
pub use store::Store;
pub(super) use streams::{clock_warnings, followed_tables, job_warnings};
pub(super) use writes::STREAMING_WORDS;

use super::objects::Objects;
use super::{Error, Outcome, Result, Session};
use keystead_sql_planner::Parameter;
use keystead_sql_planner::catalog::{Entry, TableEntry};
use keystead_sql_streaming::tables::managed;
use keystead_sql_syntax::{Grid, Name, Statement};

impl Objects {
    /// The table of the grid that a statement changes.
    pub(super) fn grid_table(&self, name: &Name) -> Result<&TableEntry> {
        let (what, remedy) = match self.catalog.find(name)? {
            Entry::Table(entry) if managed::is_map(&entry.table) => return Ok(entry),
            Entry::Table(entry) => (format!("a {} table", entry.table.connector()), "use a plain INSERT INTO"),
            other => (format!("a {}", other.kind()), "change the tables that it reads"),
        };
        let cause = format!("this statement needs a table of the grid, but `{}` is {what}", name.text);
        Err(Error::invalid(cause, remedy).at(name.location()))
    }
}

impl Session {
    pub(super) async fn execute_on_grid(&mut self, statement: &Grid, parameters: &[Parameter]) -> Result<Outcome> {
        match statement {
            Grid::Write(write) => self.write(write, &*self.objects().await?, parameters).await,
            Grid::Copy(_) => Err(Error::invalid("COPY needs the Postgres protocol", "use psql's \\copy, or INSERT")),
            Grid::CreateWithHashes(create, prefix) => {
                self.create(&Statement::Create(create.clone()), create, Some(prefix)).await
            }
            Grid::Truncate(names) => self.truncate(names).await,
            Grid::Catalog(statement) => self.execute_on_catalog(statement).await,
            Grid::Drop { kind, names, if_exists, cascades } => self.drop_all(*kind, names, *if_exists, *cascades).await,
            Grid::Flush(view) => {
                let mut outcome = self.flush(view.as_ref()).await?;
                if self.shared.host.transaction.as_ref().is_some_and(|transaction| transaction.has_writes()) {
                    outcome.warnings.push("views get this transaction's writes only after its COMMIT".to_owned());
                }
                Ok(outcome)
            }
            Grid::ShowDependencies => self.show_dependencies().await,
            Grid::Subscribe(subscribe) => self.subscribe(subscribe).await,
            Grid::Function(statement) => self.name_function(statement).await,
            Grid::ShowUserFunctions => self.show_user_functions().await,
            Grid::Index(statement) => self.execute_on_indexes(statement).await,
        }
    }
}
