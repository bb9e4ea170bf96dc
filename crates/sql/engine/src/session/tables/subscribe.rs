//! `SUBSCRIBE`, and pushed rows.

use crate::session::{Error, Objects, Outcome, Resource, Result, Role, Rows, Session, Source};
use futures::{StreamExt, stream};
use keystead_sql_streaming::results::inserts;
use keystead_sql_syntax::{Name, Subscribe};
use keystead_sql_tables::push::Push;
use keystead_sql_tables::store::NO_SUCH_MAP;
use keystead_sql_tables::subscription::Subscription;
use keystead_sql_tables::{Rule, Target};
use keystead_sql_types::data::Row;
use std::sync::Arc;

/// A running subscription, and the definitions that it was last compared with.
struct Follower {
    subscription: Subscription,
    session: Session,
    table: Name,
    objects: Arc<Objects>,
}

fn no_such_table(cause: String, remedy: &str) -> Error {
    Error { code: Some(NO_SUCH_MAP), ..Error::invalid(cause, remedy) }
}

impl Follower {
    async fn next_rows(&mut self) -> Result<Vec<Row>> {
        let page = match self.subscription.next_page().await {
            Err(error) if error.code() == Some(NO_SUCH_MAP) => None,
            page => Some(page?),
        };
        // After the page, whose rows may be of a newer definition.
        let (objects, name) = (self.session.objects().await?, &self.table.text);
        let mut starts_again = false;
        if page.is_none() || !Arc::ptr_eq(&objects, &self.objects) {
            let is_replaced = objects.results.contains_key(name) && self.session.shared.host.any_store()?.has_map(name);
            if !objects.catalog.entries.contains_key(name) || page.is_none() && !is_replaced {
                return Err(no_such_table(format!("`{name}` has been dropped"), "subscribe again once it exists"));
            }
            starts_again =
                self.subscription.replace(self.session.subscribed(&self.table, &objects)?, page.is_none())?;
            self.objects = objects;
        }
        Ok(page.filter(|_| !starts_again).map_or(Ok(Vec::new()), |page| self.subscription.rows_of(page))?)
    }
}

impl Session {
    /// A caller without the role on a name does not learn that nothing has it.
    fn check_unknown(&self, role: Role, name: &Name, objects: &Objects) -> Result<()> {
        let is_known = objects.catalog.entries.contains_key(&name.text);
        if is_known {
            return Ok(());
        }
        self.shared.host.check(role, &Resource::Map(name.text.clone()))?;
        objects.catalog.find(name).map(drop).map_err(|error| no_such_table(error.cause().to_owned(), error.remedy()))
    }

    fn subscribed(&self, name: &Name, objects: &Objects) -> Result<Arc<Target>> {
        self.check_unknown(Role::Read, name, objects)?;
        let entry = objects.catalog.find(name)?;
        self.check_visible(&name.text, entry, &objects.catalog)?;
        let target = objects.target(&name.text)?.ok_or_else(|| {
            let cause = format!("the {} `{}` has no rows in the grid", entry.kind(), name.text);
            Error::invalid(cause, "create a materialized view of it, and subscribe to that").at(name.location())
        })?;
        self.shared.host.check_source(&Source::Map(target.map().to_owned())).map(|()| target)
    }

    /// The result, without rows.
    pub(in crate::session) async fn shape_of_subscription(&self, subscribe: &Subscribe) -> Result<Rows> {
        let target = self.subscribed(&subscribe.table, &*self.objects().await?)?;
        Ok(Rows { is_bounded: false, ..Rows::of(Subscription::columns(&target), Vec::new()) })
    }

    pub(super) async fn subscribe(&self, subscribe: &Subscribe) -> Result<Outcome> {
        let Subscribe { table, query, token, has_snapshot, shows_progress } = subscribe;
        let objects = self.objects().await?;
        let target = self.subscribed(table, &objects)?;
        self.check_unconverted("SUBSCRIBE", &target.table)?;
        self.ensure_map(&target.table).await?;
        let (columns, gate) = (Subscription::columns(&target), Arc::new(self.shared.host.clone()));
        let mut subscription = Subscription::new(gate, target, (token.as_deref(), *has_snapshot), *shows_progress)?;
        // Once the statement has begun, it misses no write.
        let page = subscription.next_page().await?;
        let first = inserts(subscription.rows_of(page)?);
        let session = Session::new(self.shared.clone(), self.state.clone());
        let follower = Follower { subscription, session, table: table.clone(), objects: objects.clone() };
        let more = stream::try_unfold(follower, |mut it| async move { Ok(Some((inserts(it.next_rows().await?), it))) });
        let rows = Rows {
            columns,
            is_updating: false,
            is_bounded: false,
            changes: stream::iter([Ok(first)]).chain(more).boxed(),
        };
        Ok(Outcome { warnings: self.frozen_views(query, &objects).await?, ..Outcome::with_rows("SUBSCRIBE", rows) })
    }

    /// Returns the producer's next number, and how many rows were new.
    pub(in crate::session) async fn push(&self, push: &Push) -> Result<[u64; 2]> {
        let (objects, name) = (self.objects().await?, Name { text: push.table.clone(), line: 0, column: 0 });
        self.check_unknown(Role::Write, &name, &objects)?;
        let entry = self.writable(&name, &objects).map_err(|error| error.at(""))?;
        let mut writer = self.writer(&name, &objects, Rule::Replace, Vec::new()).await?;
        writer.fallbacks = self.row_planner(entry).fallbacks(|_| false)?;
        Ok(push.run(writer).await?)
    }
}
