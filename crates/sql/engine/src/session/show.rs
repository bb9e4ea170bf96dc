//! `SHOW` and `DESCRIBE`.

use super::{Error, Outcome, Result, Rows, Session};
use crate::batch;
use datafusion::arrow::array::StringArray;
use datafusion::arrow::compute::kernels::comparison::{ilike, like};
use futures::TryStreamExt;
use keystead_sql_syntax::databases::{DEFAULT_CATALOG, DEFAULT_DATABASE};
use keystead_sql_syntax::{Listing, Name, ObjectKind, Pattern, Show, quoted};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_stream::Timestamp;
use std::collections::BTreeSet;

const TAG: &str = "SHOW";

impl Session {
    pub(super) async fn show(&self, show: &Show) -> Result<Outcome> {
        Ok(match show {
            Show::Tables | Show::Views => {
                self.show_objects(self.state.database.as_deref(), *show == Show::Views).await?
            }
            Show::Functions => {
                let names = self.objects().await?.functions.names();
                Outcome::text(TAG, ["function name"], names.into_iter().map(|name| [name]))
            }
            Show::Jobs => self.show_jobs().await?,
            Show::Create(name) => {
                let objects = self.objects().await?;
                let entry = objects.catalog.find(name)?;
                self.check_definition(&name.text, entry, &objects.catalog)?;
                let mut text = entry.to_sql(&name.text);
                if let (Some(database), own) = objects.split(&name.text) {
                    text = text.replacen(&quoted(&name.text), &format!("{}.{}", quoted(database), quoted(own)), 1);
                }
                if let (keystead_sql_planner::catalog::Entry::MaterializedView(view), Some(prefix)) =
                    (entry, objects.prefix_of(&name.text)?)
                    && let Some(at) = text.rfind(&view.query).and_then(|end| text[..end].rfind("AS"))
                {
                    text.insert_str(at, &format!("WITH ('redis.prefix' = '{}') ", prefix.replace('\'', "''")));
                }
                Outcome::text(TAG, ["result"], [[text]])
            }
            Show::Setting(key) => {
                let value = self.state.list()?.remove(key).ok_or_else(|| {
                    let remedy = "SHOW TABLES, VIEWS, FUNCTIONS, JOBS or CREATE TABLE; SET lists the settings";
                    Error::invalid(format!("SHOW {key} is not supported"), remedy)
                })?;
                Outcome::text(TAG, [key], [[value]])
            }
        })
    }

    async fn show_objects(&self, database: Option<&str>, only_views: bool) -> Result<Outcome> {
        let (objects, entries) = (self.objects().await?, self.visible().await?.into_iter());
        let mut names: BTreeSet<String> = entries
            .filter(|(_, entry)| !only_views || entry.kind() != ObjectKind::Table)
            .map(|(name, _)| name)
            .collect();
        if !only_views {
            names.extend(self.shared.host.maps().await?.into_iter().map(|map| map.name));
        }
        let own = names.iter().map(|name| objects.split(name)).filter(|(place, _)| *place == database);
        Ok(Outcome::text(
            TAG,
            [if only_views { "view name" } else { "table name" }],
            own.map(|(_, name)| [name.to_owned()]),
        ))
    }

    pub(super) async fn list(&mut self, listing: &Listing, pattern: Option<&Pattern>) -> Result<Outcome> {
        let (objects, one) =
            (self.objects().await?, |column, name: &str| Outcome::text(TAG, [column], [[name.to_owned()]]));
        let mut outcome = match listing {
            Listing::Secrets => self.show_secrets(&objects).await?,
            Listing::Catalogs => one("catalog name", DEFAULT_CATALOG),
            Listing::CurrentCatalog => one("current catalog name", DEFAULT_CATALOG),
            Listing::CurrentDatabase => {
                one("current database name", self.state.database.as_deref().unwrap_or(DEFAULT_DATABASE))
            }
            Listing::Databases => {
                let names = objects.databases.keys().cloned().chain([DEFAULT_DATABASE.to_owned()]);
                Outcome::text(TAG, ["database name"], BTreeSet::from_iter(names.map(|name| [name])))
            }
            Listing::Database(name) => self.describe_database(name, &objects)?,
            Listing::Modules { is_full: false } => one("module name", "core"),
            Listing::Modules { .. } => {
                Outcome::text(TAG, ["module name", "used"], [["core", "true"].map(str::to_owned)])
            }
            Listing::Empty(column) => Outcome::text(TAG, [column], []),
            Listing::Objects { database, only_views } => {
                self.show_objects(objects.database(database)?, *only_views).await?
            }
            Listing::Other(statement) => self.execute_inner(statement).await?,
        };
        if let Some((pattern, rows)) = pattern.zip(outcome.rows.as_mut()) {
            let (all, compare) =
                ((&mut rows.changes).try_concat().await?, if pattern.ignores_case { ilike } else { like });
            let names = all.iter().map(|(_, row)| if let Value::Text(name) = &row[0] { name.as_str() } else { "" });
            let matches = compare(&StringArray::from_iter_values(names), &StringArray::new_scalar(&pattern.text))?;
            let kept = all.into_iter().zip(matches.values()).filter(|(_, is_like)| *is_like != pattern.is_negated);
            *rows = Rows::of(rows.columns.clone(), kept.map(|((_, row), _)| row).collect());
        }
        Ok(outcome)
    }

    async fn show_jobs(&self) -> Result<Outcome> {
        let text = |name| Column::new(name, SqlType::String);
        let columns =
            vec![text("job name"), text("status"), Column::new("start time", SqlType::Timestamp(3)), text("error")];
        let rows = self.shared.host.jobs().await?.into_iter().map(|job| {
            let launched = Value::timestamp(Timestamp(job.launched_ms.cast_signed()));
            vec![
                Value::Text(job.name),
                Value::Text(job.state.to_uppercase()),
                launched,
                job.error.map_or(Value::Null, Value::Text),
            ]
        });
        Ok(Outcome::with_rows(TAG, Rows::of(columns, rows.collect())))
    }

    pub(super) async fn describe(&self, name: &Name) -> Result<Outcome> {
        let catalog = self.objects().await?.catalog.clone();
        let rows = match catalog.find(name) {
            Ok(entry) => self.check_visible(&name.text, entry, &catalog).map(|()| entry.describe())?,
            Err(unknown) => {
                let columns = batch::columns_of(&self.shared, &name.text).await?.ok_or(unknown)?;
                let row = |column: Column| {
                    let key =
                        if column.name == batch::KEY_COLUMN { format!("PRI({})", column.name) } else { String::new() };
                    [column.name, column.ty.to_string(), column.nullable.to_string(), key, String::new(), String::new()]
                };
                columns.into_iter().map(row).collect()
            }
        };
        Ok(Outcome::text("DESCRIBE", ["name", "type", "null", "key", "extras", "watermark"], rows))
    }
}
