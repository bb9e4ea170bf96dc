//! Functions that return sets of rows, in `FROM` or in a select list.

use super::arrays::numbered;
use super::binder::Binder;
use super::rows::{Bound, Relation, Rows, values};
use crate::functions::{elements, number, text};
use crate::syntax::keywords::KEYWORDS;
use crate::{Error, Result, Type, Value};
use std::rc::Rc;

/// With this bit, a type is that of the record `(x, n)` that `_pg_expandarray` makes of such an element.
const EXPANDED: u32 = 1 << 31;

pub(super) fn field(record: Bound, name: &str) -> Result<Bound> {
    let (at, ty) = match (name, record.ty.0.checked_sub(EXPANDED)) {
        ("x", Some(element)) => (0, Type(element)),
        ("n", Some(_)) => (1, Type::INT4),
        _ => return Err(Error::missing("42703", "field", name)),
    };
    Ok(Bound::strict(ty, vec![record], move |values| Ok(elements(&values[0]).get(at).cloned().unwrap_or_default())))
}

fn set(
    columns: &[(&str, Type)],
    arguments: Vec<Bound>,
    rows: impl Fn(&[Value]) -> Result<Rc<Rows>> + 'static,
) -> Relation {
    let columns = columns.iter().map(|(name, ty)| ((*name).to_owned(), *ty)).collect();
    Relation { columns, run: Rc::new(move || rows(&values(&arguments)?)) }
}

fn series(values: &[Value]) -> Result<Rc<Rows>> {
    if values.iter().any(Value::is_null) {
        return Ok(Rc::default());
    }
    let (last, step) = (number(&values[1]), values.get(2).map_or(1, number));
    if step == 0 {
        return Err(Error::new("22023", "step size cannot equal zero"));
    }
    let all = std::iter::successors(values[0].as_int(), |current| current.checked_add(step));
    Rows::of(all.take_while(|current| current.cmp(&last) != step.cmp(&0)).map(|current| Ok([Value::Int(current)])))
}

/// Unnests arrays side by side.
fn unnest(arrays: &[Value]) -> Result<Rc<Rows>> {
    let row = |at| Ok(Vec::from_iter(arrays.iter().map(|array| elements(array).get(at).cloned().unwrap_or_default())));
    Rows::of((0..arrays.iter().map(|array| elements(array).len()).max().unwrap_or(0)).map(row))
}

fn options(values: &[Value]) -> Result<Rc<Rows>> {
    Rows::of(elements(&values[0]).iter().map(|option| match text(option).split_once('=') {
        Some((name, value)) => Ok([name, value].map(|part| Value::Text(part.to_owned()))),
        None => Ok([option.clone(), Value::Null]),
    }))
}

fn keywords(_: &[Value]) -> Result<Rc<Rows>> {
    let cell = |text: &str| Value::Text(text.to_owned());
    Rows::of(KEYWORDS.iter().map(|(word, [code, is_bare, category, label])| {
        Ok([cell(word), cell(code), Value::Bool(*is_bare == "t"), cell(category), cell(label)])
    }))
}

impl Binder {
    pub(super) fn set_function(&mut self, name: &str, arguments: &[Bound]) -> Result<Option<Relation>> {
        let (all, element) = (arguments.to_vec(), arguments.first().and_then(|array| array.ty.element()));
        Ok(Some(match (name, arguments, element) {
            ("unnest", _, Some(_)) => {
                let columns: Option<Vec<_>> = all.iter().map(|array| Some((name, array.ty.element()?))).collect();
                return Ok(columns.map(|columns| set(&columns, all, unnest)));
            }
            ("generate_series", [_, _] | [_, _, _], _)
                if all.iter().all(|bound| bound.ty.is_integer() || bound.ty == Type::UNKNOWN) =>
            {
                let ty = if all.iter().any(|bound| bound.ty == Type::INT8) { Type::INT8 } else { Type::INT4 };
                set(&[(name, ty)], self.coerce_all(all, ty)?, series)
            }
            ("generate_subscripts", [array, dimension], Some(_)) => {
                let (ty, all) = (array.ty, vec![array.clone(), self.coerce(dimension.clone(), Type::INT4)?]);
                set(&[(name, Type::INT4)], all, move |values| {
                    Rows::of(
                        numbered(&values[0], ty)
                            .filter(|_| number(&values[1]) == 1)
                            .map(|(at, _)| Ok([Value::Int(at)])),
                    )
                })
            }
            ("_pg_expandarray", [_], Some(element)) => set(&[("x", element), ("n", Type::INT4)], all, |values| {
                Rows::of(elements(&values[0]).iter().zip(1..).map(|(value, at)| Ok([value.clone(), Value::Int(at)])))
            }),
            ("pg_options_to_table", [_], Some(Type::TEXT)) => {
                set(&[("option_name", Type::TEXT), ("option_value", Type::TEXT)], all, options)
            }
            // No table is a partition of another.
            ("pg_partition_ancestors", [_], _) => set(&[("relid", Type::REGCLASS)], all, |_| Ok(Rc::default())),
            ("pg_get_keywords", [], _) => {
                let columns = [
                    ("word", Type::TEXT),
                    ("catcode", Type::CHAR),
                    ("barelabel", Type::BOOL),
                    ("catdesc", Type::TEXT),
                    ("baredesc", Type::TEXT),
                ];
                set(&columns, all, keywords)
            }
            _ => return Ok(None),
        }))
    }

    /// A call in a select list, which repeats the row for each of its results.
    pub(super) fn select_set(&mut self, name: &str, relation: Relation) -> Result<Bound> {
        let slot = self.slot()?;
        let bound = match (name, &relation.columns[..]) {
            (_, [(_, ty)]) => slot.column(0, *ty),
            ("_pg_expandarray", [(_, element), _]) => {
                let row = slot.row.clone();
                Bound::new(Type(element.0 | EXPANDED), move || Ok(Value::List(row.borrow().to_vec())))
            }
            _ => return Err(Error::unsupported(format!("{name} outside of FROM"))),
        };
        self.calls(name)?.sets.push((slot, relation));
        Ok(bound)
    }
}
