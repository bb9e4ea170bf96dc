//! What passes between a batch query and the pipelines that read, compute and write for it.

use crate::data::json::{parse_json, write_json};
use crate::data::{Column, Row, SqlType, Value, arrow as convert};
use crate::expr::Expr;
use crate::plan::{Op, Plan};
use crate::tables::{self, Connectors, managed};
use arrow::array::RecordBatch;
use bytes::Bytes;
use keystead_stream::{Error, ErrorKind, Result};

/// An event takes no further row at this size.
const EVENT_BYTES: usize = 64 << 10;

/// Makes a plan read each table once, and hold its watermarks back until the end, so that no row is late.
pub fn read_once(plan: &mut Plan, connectors: Connectors) -> Result<()> {
    plan.state_ttl_ms = None;
    for node in &mut plan.nodes {
        let Op::Scan(scan) = &mut node.op else { continue };
        if let Some((_, watermark)) = &mut scan.watermark {
            *watermark = Expr::Literal(Value::Null, SqlType::Timestamp(3));
        }
        if managed::is_map(&scan.table) {
            scan.table.set_option(managed::ONCE, "true");
        } else if !tables::capabilities(&scan.table, connectors)?.bounded {
            let cause = format!("this query needs input that ends, and that of `{}` does not", scan.table.name);
            let remedy = "give the table an end, such as 'scan.bounded.mode', or use a streaming query";
            return Err(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy));
        }
    }
    Ok(())
}

/// Rows as the events of a push source. Each is a JSON array of rows, which are arrays too.
pub fn events(batch: &RecordBatch) -> Result<Vec<Bytes>> {
    let (columns, mut events, mut event) = (convert::columns(&batch.schema())?, Vec::new(), Vec::new());
    let mut close = |event: &mut Vec<u8>| {
        event.push(b']');
        events.push(Bytes::from(std::mem::take(event)));
    };
    for row in convert::to_rows(batch)? {
        event.extend_from_slice(if event.is_empty() { b"[[" } else { b",[" });
        for (at, (value, column)) in row.iter().zip(&columns).enumerate() {
            event.extend((at > 0).then_some(b','));
            write_json(&mut event, value, &column.ty);
        }
        event.push(b']');
        if event.len() >= EVENT_BYTES {
            close(&mut event);
        }
    }
    if !event.is_empty() {
        close(&mut event);
    }
    Ok(events)
}

/// The rows of outputs that are JSON objects.
pub fn objects(outputs: &[Bytes], columns: Vec<Column>) -> Result<Vec<Row>> {
    let ty = SqlType::Row(columns);
    let row = |output: &Bytes| match parse_json(&String::from_utf8_lossy(output), &ty)? {
        Value::List(row) => Ok(row),
        _ => Err(Error::new(ErrorKind::Fatal, "an output of a query's pipeline is damaged")),
    };
    outputs.iter().map(row).collect()
}
