//! `SUBSCRIBE`, and pushed rows.

use crate::results::inserts;
use crate::session::{Error, Objects, Outcome, Resource, Result, Role, Rows, Session, Source};
use crate::syntax::{Name, Subscribe};
use futures::{StreamExt, stream};
use keystead_sql_direct::push::Push;
use keystead_sql_direct::store::NO_SUCH_MAP;
use keystead_sql_direct::subscription::Subscription;
use keystead_sql_direct::{Rule, Target};
use std::sync::Arc;

impl Session {
    /// A caller without the role on a name does not learn that nothing has it.
    fn check_unknown(&self, role: Role, name: &Name, objects: &Objects) -> Result<()> {
        let is_known = objects.catalog.entries.contains_key(&name.text);
        if is_known { Ok(()) } else { self.shared.host.check(role, &Resource::Map(name.text.clone())) }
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
        self.ensure_map(&target.table).await?;
        let (columns, gate) = (Subscription::columns(&target), Arc::new(self.shared.host.clone()));
        let mut subscription = Subscription::new(gate, target, (token.as_deref(), *has_snapshot), *shows_progress)?;
        // Once the statement has begun, it misses no write.
        let first = inserts(subscription.next_rows().await?);
        let state = (subscription, Session::new(self.shared.clone(), self.state.clone()), table.clone());
        let more = stream::try_unfold(state, |(mut subscription, session, table)| async move {
            let rows = match subscription.next_rows().await {
                Err(error) if error.code() == Some(NO_SUCH_MAP) => {
                    let objects = session.objects().await?;
                    let is_replaced = objects.results.contains_key(&table.text)
                        && session.shared.host.any_store()?.has_map(&table.text);
                    if !is_replaced {
                        return Err(error.into());
                    }
                    subscription.replace(session.subscribed(&table, &objects)?).map(|()| Vec::new())?
                }
                rows => rows?,
            };
            Ok(Some((inserts(rows), (subscription, session, table))))
        });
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
        writer.fallbacks = self.row_planner(entry, &[]).fallbacks(|_| false)?;
        Ok(push.run(writer).await?)
    }
}
