//! `SHOW` and `DESCRIBE`.

use super::{Error, Outcome, Result, Rows, Session};
use crate::batch;
use crate::data::{Column, SqlType, Value};
use crate::syntax::{Name, ObjectKind, Show};
use keystead_stream::Timestamp;

const TAG: &str = "SHOW";

impl Session {
    pub(super) async fn show(&self, show: &Show) -> Result<Outcome> {
        Ok(match show {
            Show::Tables => {
                let entries = self.visible().await?;
                let mut names: std::collections::BTreeSet<String> = entries.into_keys().collect();
                names.extend(self.shared.host.maps().await?.into_iter().map(|map| map.name));
                Outcome::text(TAG, ["table name"], names.into_iter().map(|name| [name]))
            }
            Show::Views => {
                let entries = self.visible().await?.into_iter();
                let views = entries.filter(|(_, entry)| entry.kind() != ObjectKind::Table);
                Outcome::text(TAG, ["view name"], views.map(|(name, _)| [name]))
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
                if let (crate::catalog::Entry::MaterializedView(view), Some(prefix)) =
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
