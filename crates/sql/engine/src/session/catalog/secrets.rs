//! The statements about secrets. A session never gets a stored value: only connectors do.

use crate::session::{Error, Objects, Outcome, Result, Session};
use crate::tables;
use keystead_connectors::sql::Table;
use keystead_sql_planner::catalog::Entry;
use keystead_sql_streaming::tables::secrets::{Change, Resolver, Users};
use keystead_stream::ErrorKind;

impl Session {
    /// Runs work that blocks on files or other systems.
    pub(in crate::session) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Resolver) -> keystead_stream::Result<T> + Send + 'static,
    ) -> Result<T> {
        let resolver = Resolver::of(&self.shared.functions);
        let done = tokio::task::spawn_blocking(move || work(&resolver)).await;
        Ok(done.map_err(|error| Error::new(ErrorKind::Panicked, error.to_string(), ""))??)
    }

    /// Checks that a table's secrets exist and suit their options.
    pub(in crate::session) async fn check_secrets(&self, table: Table) -> Result<()> {
        self.blocking(move |resolver| resolver.once(&table, tables::check)).await
    }

    async fn users_of_secrets(&self, objects: &Objects) -> Result<Users> {
        let (host, mut users) = (&self.shared.host, Users::default());
        let shadowed = Result::<Vec<_>>::from_iter(self.state.temporary.keys().map(|name| objects.stored(name)))?;
        for entry in objects.catalog.entries.values().chain(shadowed.iter().flatten().map(|stored| &stored.entry)) {
            let Entry::Table(entry) = entry else { continue };
            users.add_table(&entry.table);
        }
        for job in host.jobs().await?.iter().filter(|job| job.state != "finished") {
            host.plan_of_job(&job.name).iter().for_each(|plan| users.add_job(&job.name, plan));
        }
        Ok(users)
    }

    pub(in crate::session) async fn show_secrets(&self, objects: &Objects) -> Result<Outcome> {
        self.check_administrator()?;
        let users = self.users_of_secrets(objects).await?;
        let rows = self.shared.host.any_store()?.secrets().into_iter().map(|secret| users.row(secret));
        Ok(Outcome::text("SHOW", ["secret name", "origin", "place", "used by"], rows))
    }

    pub(super) async fn change_secret(&self, change: &Change) -> Result<Outcome> {
        let (objects, host, checked) = (self.objects().await?, &self.shared.host, change.clone());
        let exists = host.any_store()?.secrets().contains_key(&change.name);
        let apply = async {
            let users = if change.origin.is_none() { self.users_of_secrets(&objects).await? } else { Users::default() };
            self.blocking(move |_| checked.check(exists, &users)).await?;
            host.any_store()?.replace_secret(&change.name, exists, change.origin.as_ref()).await
        };
        if !change.is_skipped(exists) {
            host.audited(change.action(exists), &format!("secret:{:.128}", change.name), apply).await?;
        }
        Ok(Outcome::done(change.tag()))
    }
}
