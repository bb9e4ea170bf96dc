//! Batches as the protocol has them: Arrow IPC streams.

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Fields, Schema};
use arrow_ipc::reader::StreamReader;
use arrow_ipc::writer::StreamWriter;
use bytes::Bytes;
use keystead_sql_streaming::data::arrow::to_array;
use keystead_sql_streaming::data::cells::convert;
use keystead_sql_streaming::data::{Column, Value};
use keystead_stream::engine::contain;
use keystead_stream::{Error, ErrorKind, Result};
use std::sync::Arc;

pub(crate) fn malformed(what: &str) -> Error {
    Error::new(ErrorKind::Fatal, format!("a worker's reply is malformed: {what}"))
        .with_remedy("make the worker follow functions.proto")
}

pub(crate) fn encode(arrays: Vec<ArrayRef>, rows: usize) -> Result<Bytes> {
    let field = |(at, array): (usize, &ArrayRef)| Field::new(format!("c{at}"), array.data_type().clone(), true);
    let schema = Arc::new(Schema::new(arrays.iter().enumerate().map(field).collect::<Fields>()));
    let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    writer.write(&RecordBatch::try_new_with_options(schema, arrays, &options)?)?;
    Ok(writer.into_inner()?.into())
}

pub(crate) fn encode_rows(columns: &[Column], rows: &[impl AsRef<[Value]>]) -> Result<Bytes> {
    let array = |(at, column): (usize, &Column)| to_array(&column.ty, rows.iter().map(|row| &row.as_ref()[at]));
    encode(columns.iter().enumerate().map(array).collect::<Result<_>>()?, rows.len())
}

/// The arrays of a batch, provided that it has these columns and rows.
pub(crate) fn decode(bytes: &[u8], columns: &[Column], rows: usize) -> Result<Vec<ArrayRef>> {
    // The reader panics on some damaged messages.
    let decoded = contain(|| {
        let batch = StreamReader::try_new(bytes, None)?.next().ok_or_else(|| Error::failed("a batch is missing"))??;
        if (batch.num_columns(), batch.num_rows()) != (columns.len(), rows) {
            return Err(Error::failed(format!("a batch does not have {} columns and {rows} rows", columns.len())));
        }
        let typed = |(array, column): (&ArrayRef, &Column)| match column.ty.to_arrow() {
            // Libraries differ in how they name the children of lists and maps.
            ty if ty.equals_datatype(array.data_type()) => convert(array, &ty),
            ty => Err(Error::failed(format!("a column has the type {}, not {ty}", array.data_type()))),
        };
        batch.columns().iter().zip(columns).map(typed).collect()
    });
    decoded.map_err(|error| malformed(error.cause()))
}
