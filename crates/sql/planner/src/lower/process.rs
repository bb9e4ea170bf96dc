//! A process function. Calls that differ only in their output share one operator.

use super::graph::{Graph, Operands, Rel, Role};
use super::time::updating_input;
use crate::relations::WINDOW_TYPE;
use crate::workers::process::Call;
use keystead_sql_streaming::plan::{Op, Process};
use keystead_sql_syntax::refuse;
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_sql_types::expr::Expr;
use keystead_stream::Result;

impl Graph {
    pub(super) fn process(&mut self, input: &Rel, call: &Call, columns: &[Column]) -> Result<Rel> {
        let (function, time) = (&call.function, call.on_time.or(call.order));
        if self.is_updating(input.node) && !function.retracts {
            let cause = format!("`{}` takes no updates, but its table has them", function.name);
            return Err(refuse(
                cause,
                "pass a table without a primary key, or declare updates (in Python, updates=True)",
            ));
        } else if self.is_updating(input.node) && call.order.is_some() {
            return Err(updating_input("ORDER BY"));
        } else if let Some(time) = time.filter(|time| input.roles[*time] != Role::EventTime) {
            return Err(self.not_a_time(input, time, &function.name).with_remedy("use a column with a WATERMARK"));
        }
        let mut operands = Operands::of(input);
        let spec = Process {
            function: function.clone(),
            keys: call.keys.clone(),
            arguments: call.arguments.iter().map(|value| operands.column(value.clone())).collect(),
            constants: call.constants.clone(),
            has_event_time: time.is_some(),
            is_ordered: call.order.is_some(),
        };
        let (input, keys) = (self.extend(input, operands).node, call.keys.len());
        let own = [&columns[..keys], &function.results, &[Column::new("rowtime", WINDOW_TYPE)]].concat();
        let mut rows = self.plain(Op::Process(spec), vec![input], own);
        let (output, rowtime) = (Expr::Column(keys + call.output), rows.roles.len() - 1);
        rows.roles[rowtime] = Role::EventTime;
        let fields = function.results[call.output].ty.fields().iter().zip(0..).map(|(field, index)| {
            let index = Expr::Literal(Value::Int(index), SqlType::Int);
            Expr::Call("field".to_owned(), vec![output.clone(), index], field.ty.clone())
        });
        let values =
            (0..keys).map(Expr::Column).chain(fields).chain(call.on_time.map(|_| Expr::Column(rowtime))).collect();
        let is_wanted = Expr::Call("is_not_null".to_owned(), vec![output], SqlType::Boolean);
        Ok(self.named_calc(&rows, Some(is_wanted), values, &Vec::from_iter(columns.iter().map(|it| it.name.as_str()))))
    }
}
