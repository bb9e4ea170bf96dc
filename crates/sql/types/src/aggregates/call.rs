//! One call of an aggregate function: how rows, retractions and merges change its state.

use super::Aggregate;
use super::bag::Bag;
use super::function::{Function, result_type, unknown};
use super::{collections, numbers, percentile};
use crate::data::{SqlType, Value, codec, multiset};
use crate::functions::{Functions, workers};
use keystead_stream::engine::varint;
use keystead_stream::{Error, ErrorKind, Result};
use std::borrow::Cow;

/// The state of a call. It is stored as the count (signed varint), then the value.
///
/// | function | value |
/// |---|---|
/// | `SUM`, `AVG` | the sum: `Decimal` for exact types, else `Float` |
/// | variances | see `numbers` |
/// | `MIN`, `MAX`, `FIRST_VALUE`, `LAST_VALUE` | the result |
/// | `LISTAGG` | `List` of the separator and the values |
/// | `ARRAY_AGG`, `JSON_ARRAYAGG`, `SINGLE_VALUE` | `List` of the values |
/// | `BOOL_AND`, `BOOL_OR` | `Int`: the number of true values |
/// | `COLLECT`, `PERCENTILE` | a `Bag` of the values |
/// | `JSON_OBJECTAGG`, any with `ORDER BY` | a `Bag` of `List`s of the arguments |
#[derive(Clone, Debug, Default)]
pub struct State {
    /// The rows that the call has taken.
    pub count: i64,
    pub(super) value: Value,
    /// Takes the place of a value that is a bag, from its first change on.
    bag: Option<Box<Bag>>,
}

impl State {
    #[inline]
    pub fn put(&self, out: &mut Vec<u8>) {
        varint::put_signed(out, self.count);
        match &self.bag {
            Some(bag) => codec::put_value(out, &bag.stored()),
            None => codec::put_value(out, &self.value),
        }
    }

    #[inline]
    pub fn take(bytes: &mut &[u8]) -> Result<State> {
        Ok(State {
            count: varint::take_signed(bytes).ok_or_else(damaged)?,
            value: codec::take_value(bytes)?,
            bag: None,
        })
    }

    fn bag(&self) -> Cow<'_, Bag> {
        self.bag.as_deref().map_or_else(|| Cow::Owned(Bag::read(self.items())), Cow::Borrowed)
    }

    fn bag_mut(&mut self) -> &mut Bag {
        let bag = self.bag.take().unwrap_or_else(|| Box::new(Bag::read(self.items())));
        self.value = Value::Null;
        self.bag.insert(bag)
    }

    /// An estimate of the memory that its counted values take.
    #[inline]
    pub fn bag_bytes(&self) -> usize {
        self.bag.as_ref().map_or(0, |bag| bag.bytes)
    }

    fn list(&mut self) -> Result<&mut Vec<Value>> {
        if self.value.is_null() {
            self.value = Value::List(Vec::new());
        }
        if let Value::List(values) = &mut self.value { Ok(values) } else { Err(damaged()) }
    }

    pub(super) fn items(&self) -> &[Value] {
        if let Value::List(values) = &self.value { values } else { &[] }
    }
}

#[cold]
pub(super) fn damaged() -> Error {
    Error::new(ErrorKind::Fatal, "the state of an aggregate is damaged")
}

/// An aggregate function with its arguments.
pub struct Call {
    /// In upper case, for messages.
    pub name: String,
    pub function: Function,
    pub arguments: Vec<usize>,
    /// `false` also where `DISTINCT` makes no difference.
    pub is_distinct: bool,
    filter: Option<usize>,
    skips_nulls: bool,
    /// Whether its owner calls [`Call::settle`], so that a worker gets many changes at a time.
    pub is_batched: bool,
    pub(super) types: Vec<SqlType>,
    pub(super) ty: SqlType,
}

impl Call {
    pub fn new(aggregate: &Aggregate, input: &[SqlType], functions: &Functions) -> Result<Self> {
        let name = aggregate.function.as_str();
        if let Some(name) = name.strip_prefix(workers::STORED) {
            let types = Vec::from_iter(aggregate.arguments.iter().filter_map(|at| input.get(*at).cloned()));
            return Call::of(
                Function::Custom(functions.worker_aggregate(name, &types, &aggregate.ty)?),
                aggregate,
                input,
            );
        }
        let function = functions.aggregate(name).map(Function::Custom).or_else(|| Function::built_in(name));
        Call::of(function.ok_or_else(|| unknown(name))?, aggregate, input)
    }

    pub(super) fn of(function: Function, aggregate: &Aggregate, input: &[SqlType]) -> Result<Self> {
        let name = aggregate.function.trim_start_matches(workers::STORED).to_uppercase();
        if aggregate.arguments.iter().chain(&aggregate.filter).any(|column| *column >= input.len()) {
            return Err(Error::new(ErrorKind::Invalid, format!("{name} reads a column that does not exist")));
        }
        let types: Vec<SqlType> = aggregate.arguments.iter().map(|column| input[*column].clone()).collect();
        if !matches!(function, Function::Custom(_)) {
            result_type(&aggregate.function, &types)?;
        }
        let ignores_repeats = matches!(
            function,
            Function::Min | Function::Max | Function::First | Function::Last | Function::And | Function::Or
        );
        Ok(Call {
            name,
            arguments: aggregate.arguments.clone(),
            is_distinct: aggregate.distinct && !ignores_repeats,
            filter: aggregate.filter,
            skips_nulls: function.skips_nulls(),
            is_batched: false,
            function,
            types,
            ty: aggregate.ty.clone(),
        })
    }

    /// For an owner that settles it.
    pub fn batched(self) -> Self {
        Call { is_batched: matches!(&self.function, Function::Custom(function) if function.defers()), ..self }
    }

    /// Applies the changes that these states have only noted.
    pub fn settle<'a>(&self, states: impl IntoIterator<Item = &'a mut State>) -> Result<()> {
        let Function::Custom(function) = &self.function else { return Ok(()) };
        function.settle(&mut states.into_iter().map(|state| &mut state.value))
    }

    /// What its state depends on.
    pub fn signature(&self) -> String {
        let types = serde_json::to_string(&self.types).unwrap_or_default();
        format!("{} {types} {} {}", self.name, self.is_distinct, self.filter.is_some())
    }

    pub fn initial(&self) -> State {
        match &self.function {
            Function::Custom(function) => State { count: 0, value: function.initial(), bag: None },
            _ => State::default(),
        }
    }

    /// Whether a row passes its `FILTER` and, where the function ignores `NULL`, has none.
    #[inline]
    pub fn takes(&self, row: &[Value]) -> bool {
        self.filter.is_none_or(|column| matches!(row[column], Value::Bool(true)))
            && !(self.skips_nulls && self.arguments.iter().any(|column| row[*column].is_null()))
    }

    /// Adds or retracts a row that it [takes](Call::takes), whose arguments are in `columns`. `MIN`, `MAX`,
    /// `FIRST_VALUE` and `LAST_VALUE` cannot retract: the operator keeps their values in rows.
    #[inline]
    pub fn update(&self, state: &mut State, row: &[Value], columns: &[usize], adds: bool) -> Result<()> {
        if !adds && state.count == 0 {
            return Ok(());
        }
        state.count += if adds { 1 } else { -1 };
        if matches!(self.function, Function::Count) {
            return Ok(());
        }
        self.update_value(state, row, columns, adds)
    }

    fn update_value(&self, state: &mut State, row: &[Value], columns: &[usize], adds: bool) -> Result<()> {
        let value = columns.first().map_or(&Value::Null, |column| &row[*column]);
        match &self.function {
            Function::Custom(function) => {
                let arguments: Vec<Value> = columns.iter().map(|column| row[*column].clone()).collect();
                let value = &mut state.value;
                if adds { function.add(value, &arguments) } else { function.retract(value, &arguments) }?;
                return self.settle((!self.is_batched).then_some(state));
            }
            // This also drops the rounding errors of floating-point numbers.
            _ if state.count == 0 => *state = State::default(),
            Function::Count => {}
            Function::Sum | Function::Avg => {
                numbers::add(&mut state.value, value, adds).ok_or_else(|| self.overflow())?
            }
            Function::Collect | Function::JsonObject | Function::Percentile | Function::Sorted(_) => {
                self.update_bag(state.bag_mut(), row, columns, adds)?
            }
            Function::Variance { .. } => numbers::add_moments(state, value, adds).ok_or_else(|| self.overflow())?,
            Function::Min | Function::Max | Function::First | Function::Last => self.choose(&mut state.value, value),
            Function::And | Function::Or => {
                let change = i64::from(matches!(value, Value::Bool(true))) * if adds { 1 } else { -1 };
                state.value = Value::Int(state.value.as_int().unwrap_or(0) + change);
            }
            Function::ListAgg | Function::ArrayAgg | Function::JsonArray | Function::Single => {
                let (list, head) = (state.list()?, self.list_head());
                if list.len() < head {
                    list.push(
                        columns.get(1).map_or_else(|| Value::Text(",".to_owned()), |column| row[*column].clone()),
                    );
                }
                if adds {
                    list.push(value.clone());
                } else if let Some(at) = list.iter().skip(head).position(|other| other == value) {
                    list.remove(head + at);
                }
            }
        }
        Ok(())
    }

    fn update_bag(&self, bag: &mut Bag, row: &[Value], columns: &[usize], adds: bool) -> Result<()> {
        let (value, count) = match (&self.function, columns) {
            (Function::Collect, [value]) => (row[*value].clone(), 1),
            (Function::Percentile, [value, percentage, ..]) => {
                if bag.parameter.is_null() {
                    bag.parameter.clone_from(&row[*percentage]);
                }
                (row[*value].clone(), percentile::frequency(row, columns))
            }
            _ => (Value::List(columns.iter().map(|column| row[*column].clone()).collect()), 1),
        };
        bag.add(value, if adds { count } else { -count }).ok_or_else(percentile::overflow)
    }

    /// Adds the rows of `other`, which come after those of `state`.
    pub fn merge(&self, state: &mut State, other: &State) -> Result<()> {
        if other.count == 0 {
            return Ok(());
        }
        if state.count == 0 {
            state.clone_from(other);
            return Ok(());
        }
        match &self.function {
            Function::Count => {}
            Function::Sum | Function::Avg => {
                numbers::add(&mut state.value, &other.value, true).ok_or_else(|| self.overflow())?;
            }
            Function::Variance { .. } => numbers::merge_moments(state, other).ok_or_else(|| self.overflow())?,
            Function::Min | Function::Max | Function::First | Function::Last => {
                self.choose(&mut state.value, &other.value)
            }
            Function::And | Function::Or => {
                state.value = Value::Int(state.value.as_int().unwrap_or(0) + other.value.as_int().unwrap_or(0));
            }
            Function::ListAgg | Function::ArrayAgg | Function::JsonArray | Function::Single => {
                state.list()?.extend(other.items().iter().skip(self.list_head()).cloned());
            }
            Function::Collect | Function::JsonObject | Function::Percentile | Function::Sorted(_) => {
                let (bag, more) = (state.bag_mut(), other.bag());
                more.counts()
                    .try_for_each(|(value, count)| bag.add(value.clone(), count))
                    .ok_or_else(percentile::overflow)?;
            }
            Function::Custom(function) => function.merge(&mut state.value, &other.value)?,
        }
        state.count += other.count;
        self.settle((!self.is_batched).then_some(state))
    }

    #[inline]
    pub fn result(&self, state: &State) -> Result<Value> {
        let number = match &self.function {
            Function::Count => return Ok(Value::Int(state.count)),
            Function::Custom(function) => return function.result(&state.value),
            Function::Collect => return multiset::from_ordered(state.bag().counts()),
            Function::JsonArray => return Ok(collections::json_array(state.items())),
            Function::JsonObject => return collections::json_object(&state.bag()),
            Function::Sorted(function) => return collections::sorted(function, &state.bag(), self.is_distinct),
            _ if state.count == 0 => Some(Value::Null),
            Function::Percentile => return percentile::of_bag(&state.bag()),
            Function::Sum => numbers::sum(&state.value, self.scale(), &self.ty),
            Function::Avg => numbers::average(state, self.scale(), &self.ty),
            Function::Variance { is_sample: true, .. } if state.count == 1 => Some(Value::Null),
            Function::Variance { is_sample, is_root } => {
                numbers::variance(state, self.scale(), &self.ty, *is_sample, *is_root)
            }
            Function::Min | Function::Max | Function::First | Function::Last | Function::ArrayAgg => {
                Some(state.value.clone())
            }
            Function::And => Some(Value::Bool(state.value.as_int() == Some(state.count))),
            Function::Or => Some(Value::Bool(state.value.as_int().is_some_and(|trues| trues > 0))),
            Function::ListAgg => {
                let mut texts =
                    state.items().iter().map(|value| if let Value::Text(text) = value { &text[..] } else { "" });
                let separator = texts.next().unwrap_or_default();
                Some(Value::Text(texts.collect::<Vec<_>>().join(separator)))
            }
            Function::Single => match state.items() {
                [value] => Some(value.clone()),
                _ => {
                    return Err(Error::failed("a scalar subquery or SINGLE_VALUE has more than one row")
                        .with_remedy("use an aggregate such as MAX, or a narrower condition"));
                }
            },
        };
        number.ok_or_else(|| self.overflow())
    }

    /// Keeps the one of two values that the function prefers. `new` is the later one.
    #[inline]
    fn choose(&self, kept: &mut Value, new: &Value) {
        let is_better = match self.function {
            Function::Min => new < kept,
            Function::Max => new > kept,
            Function::Last => true,
            _ => false,
        };
        if is_better || kept.is_null() {
            kept.clone_from(new);
        }
    }

    /// The number of items before the values in the state's list.
    fn list_head(&self) -> usize {
        usize::from(matches!(self.function, Function::ListAgg))
    }

    fn scale(&self) -> i8 {
        if let [SqlType::Decimal(_, scale)] = self.types[..] { scale } else { 0 }
    }

    #[cold]
    fn overflow(&self) -> Error {
        Error::failed(format!("{} overflows {}", self.name, self.ty))
            .with_remedy("cast its argument to a wider type, such as BIGINT, DECIMAL(38, 0) or DOUBLE")
    }
}
