//! The scan of the rows that a batch query pushes: decodes them, and runs the steps behind it.

use super::source::Program;
use super::steps::{self, Target};
use crate::data::Row;
use crate::data::json::parse_json;
use crate::functions::clock;
use crate::plan::Scan;
use keystead_stream::engine::{Code, Context, Operator, Record};
use keystead_stream::{Error, ErrorKind, Result};
use serde_json::value::RawValue;
use std::sync::Arc;

pub(super) fn code(scan: &Scan, program: Program) -> Code {
    let read = Arc::<[usize]>::from(&scan.read[..]);
    let create = move || -> Box<dyn Operator> { Box::new(Rows { read: read.clone(), program: program.clone() }) };
    Code::Operator { create: Arc::new(create), views: Vec::new() }
}

struct Rows {
    read: Arc<[usize]>,
    program: Program,
}

impl Operator for Rows {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let damaged = || Error::new(ErrorKind::Fatal, "the rows of a batch query are damaged");
        let rows: Vec<Vec<&RawValue>> = serde_json::from_slice(record.payload).map_err(|_| damaged())?;
        let (Rows { read, program }, location) = (self, || "a row of the query".to_owned());
        let mut to = Target { out: cx.output(), location: &location };
        clock::set(record.time);
        for cells in rows {
            let values = read.iter().zip(&*program.calc.input);
            let values = values.map(|(at, column)| parse_json(cells.get(*at).ok_or_else(damaged)?.get(), &column.ty));
            let row: Row = values.collect::<Result<_>>()?;
            let computed = program.compute(&row, 1, to.out);
            let pushed = computed.and_then(|(time, _)| {
                steps::push(&mut program.steps, None, Some((time, &program.calc.rows[1])), &mut to)
            });
            pushed.or_else(|error| to.reject(error, &row, &program.calc.input))?;
        }
        Ok(())
    }

    fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
        Ok(())
    }
}
