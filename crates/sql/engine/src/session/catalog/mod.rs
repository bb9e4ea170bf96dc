//! The statements that change the catalogue other than by a plain `CREATE` or `DROP`.

mod alter;
mod create_as;
mod databases;
mod derived;
mod secrets;

use super::{Outcome, Result, Session};
use futures::future::BoxFuture;
use keystead_sql_syntax::{CatalogStatement, Statement};

impl Session {
    /// Runs a statement that is part of another.
    pub(super) fn execute_inner<'a>(&'a mut self, statement: &'a Statement) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(self.execute(statement, &[]))
    }

    pub(super) async fn execute_on_catalog(&mut self, statement: &CatalogStatement) -> Result<Outcome> {
        use CatalogStatement::{Alter, AlterDatabase, CreateAs, CreateDatabase, DropDatabase, Show, Use, Within};
        if !matches!(statement, Use(_) | Within(..) | Show(..)) {
            self.check_administrator()?;
        }
        match statement {
            Use(name) => {
                let database = self.objects().await?.database(name)?.map(str::to_owned);
                self.state.change(|state| state.database = database).map(|()| Outcome::done("USE"))
            }
            Within(database, statement) => {
                self.objects().await?.database(database)?;
                self.execute_inner(statement).await
            }
            Show(listing, pattern) => self.list(listing, pattern.as_ref()).await,
            CreateDatabase { name, if_not_exists, comment, options } => {
                self.create_database(name, *if_not_exists, comment, options).await
            }
            CatalogStatement::Secret(change) => self.change_secret(change).await,
            AlterDatabase(name, options) => self.alter_database(name, options).await,
            DropDatabase { name, if_exists, cascades } => self.drop_database(name, *if_exists, *cascades).await,
            CreateAs { create, order, query, must_exist } => self.create_as(create, order, query, *must_exist).await,
            Alter { kind, name, if_exists, alteration } => self.alter(*kind, name, *if_exists, alteration).await,
        }
    }
}
