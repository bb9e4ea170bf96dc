//! Random expressions over extreme values: the evaluators agree, keep to their types and never panic.

use crate::data::arrow::{to_batch, to_values};
use crate::data::testing::{random_value, types};
use crate::data::{Column, Row, SqlType, Value};
use crate::expr::{Expr, RowEvaluator};
use crate::functions::Functions;
use arrow::buffer::BooleanBuffer;
use keystead_stream::Result;
use rand::prelude::*;

const OPERATORS: &str = "= <> < <= > >= and or not is_null is_not_null is_distinct_from in case simple_case coalesce \
    + - * / % negate item like ||";
const WORDS: [&str; 6] = ["MONTH", "WEEK", "SECOND", "EPOCH", "yyyy-MM-dd HH:mm:ss.SSS", "$.a[0]"];

#[test]
fn row_and_batch_evaluation_agree() {
    let (mut random, functions, types) = (StdRng::seed_from_u64(35), Functions::new(), types());
    let columns: Vec<Column> = types.iter().map(|ty| Column::new("c", ty.clone())).collect();
    let operators: Vec<String> = OPERATORS.split_whitespace().map(str::to_owned).collect();
    let (names, mut checked) = ([operators, functions.names()], [0; 2]);
    for _ in 0..40 {
        let mut pool: Vec<Expr> = (0..types.len()).map(Expr::Column).collect();
        pool.extend(types.iter().map(|ty| Expr::Literal(random_value(&mut random, ty), ty.clone())));
        pool.extend(WORDS.map(|word| Expr::Literal(Value::Text(word.into()), SqlType::String)));
        pool.extend([0, 1].map(|at| Expr::Literal(Value::Int(at), SqlType::Int)));
        let rows: Vec<Row> = (0..6).map(|_| types.iter().map(|ty| random_value(&mut random, ty)).collect()).collect();
        let batch = to_batch(&columns, &rows).unwrap();
        for _ in 0..2_500 {
            let name = names.choose(&mut random).unwrap().choose(&mut random).unwrap();
            let count = *[1, 2, 2, 2, 3, 3, 4].choose(&mut random).unwrap();
            let arguments: Vec<Expr> = pool.sample(&mut random, count).cloned().collect();
            let expr = match name.as_str() {
                "cast" => arguments[0].clone().cast(&types, types.choose(&mut random).unwrap()),
                "row" if count > 1 => Expr::call(name, arguments, &types, &functions).and_then(|row| {
                    Expr::call("field", vec![row, Expr::Literal(Value::Int(1), SqlType::Int)], &types, &functions)
                }),
                _ => Expr::call(name, arguments, &types, &functions),
            };
            let Some(expr) = expr.ok().filter(|expr| !expr.is_volatile()) else { continue };
            let Ok(evaluator) = RowEvaluator::new(&expr, &types, &functions) else { continue };
            let mask: BooleanBuffer = rows.iter().map(|_| random.random_bool(0.6)).collect();
            let by_row: Result<Vec<Value>> = mask.set_indices().map(|at| evaluator.eval(&rows[at])).collect();
            let by_batch = evaluator.eval_batch(batch.columns(), &mask).and_then(|array| {
                assert_eq!(*array.data_type(), expr.ty(&types).to_arrow(), "{expr:?}");
                to_values(&array).map(|values| mask.set_indices().map(|at| values[at].clone()).collect::<Vec<_>>())
            });
            assert_eq!(by_row.as_ref().ok(), by_batch.as_ref().ok(), "{expr:?}\n{by_row:?}\n{by_batch:?}\n{rows:?}");
            checked[usize::from(by_row.is_ok())] += 1;
            if random.random_bool(0.1) {
                pool.push(expr);
            }
        }
    }
    assert!(checked[0] > 200 && checked[1] > 3_000, "{checked:?} expressions failed and succeeded");
}
