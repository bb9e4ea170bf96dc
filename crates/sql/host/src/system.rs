//! The tables of the schema `system`.

use keystead_base::error::{Error, Result};
use keystead_node::{GridService, Node};
use keystead_runtime::{PipelineService, Timestamp};
use keystead_sql_types::data::{Column, Row, SqlType, Value};
use std::sync::Arc;

/// A column, and how an item gives its value.
type Field<T> = (&'static str, SqlType, fn(&T) -> Value);

fn tabulate<T>(items: &[T], fields: &[Field<T>]) -> (Vec<Column>, Vec<Row>) {
    let columns = fields.iter().map(|(name, ty, _)| Column::new(*name, ty.clone())).collect();
    (columns, items.iter().map(|item| fields.iter().map(|(_, _, value)| value(item)).collect()).collect())
}

fn text(text: impl ToString) -> Value {
    Value::Text(text.to_string())
}

fn optional(value: Option<impl ToString>) -> Value {
    value.map_or(Value::Null, text)
}

fn time(unix_ms: u64) -> Value {
    Value::timestamp(Timestamp(unix_ms.cast_signed()))
}

pub(super) async fn table(node: Arc<Node>, name: &str) -> Result<(Vec<Column>, Vec<Row>)> {
    use SqlType::{BigInt, Boolean, Int, String};
    Ok(match name {
        "maps" => tabulate(
            &node.fresh_maps().await?,
            &[
                ("name", String, |map| text(&map.name)),
                ("key_codec", String, |map| text(map.key_codec)),
                ("value_codec", String, |map| text(map.value_codec)),
                ("replicated", Boolean, |map| Value::Bool(map.options.replicated)),
            ],
        ),
        "members" => tabulate(
            &node.members().await?,
            &[
                ("name", String, |member| text(&member.name)),
                ("id", String, |member| text(member.id)),
                ("address", String, |member| text(&member.address)),
                ("zone", String, |member| optional(member.zone.as_ref())),
                ("state", String, |member| text(format!("{:?}", member.state).to_lowercase())),
                ("leaders", Int, |member| Value::Int(member.leaders.into())),
                ("replicas", Int, |member| Value::Int(member.replicas.into())),
            ],
        ),
        "partitions" => tabulate(
            &node.partitions().await?,
            &[
                ("id", Int, |partition| Value::Int(partition.id.0.into())),
                ("first_slot", Int, |partition| Value::Int(partition.first_slot.into())),
                ("last_slot", Int, |partition| Value::Int(partition.last_slot.into())),
                ("leader", String, |partition| optional(partition.leader.as_ref())),
                ("replicas", SqlType::Array(Box::new(String)), |partition| {
                    Value::List(partition.replicas.iter().map(|replica| text(&replica.name)).collect())
                }),
                ("under_replicated", Int, |partition| Value::Int(partition.under_replicated.into())),
                ("row_count", BigInt, |partition| Value::Int(partition.rows.cast_signed())),
                ("byte_count", BigInt, |partition| Value::Int(partition.bytes.cast_signed())),
            ],
        ),
        _ => tabulate(
            &node.pipelines.list().await?,
            &[
                ("name", String, |info| text(&info.name)),
                ("kind", String, |info| text(&info.kind)),
                ("state", String, |info| text(info.state.name())),
                ("launched", SqlType::Timestamp(3), |info| time(info.launched_ms)),
                ("finished", SqlType::Timestamp(3), |info| info.finished_ms.map_or(Value::Null, time)),
                ("error", String, |info| optional(info.error.as_ref().map(Error::brief))),
            ],
        ),
    })
}
