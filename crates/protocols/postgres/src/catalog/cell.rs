//! Makes values of Rust's types.

use crate::{Type, Value};

pub(crate) trait Cell {
    fn value(self) -> Value;
}

macro_rules! cells {
    ($(|$it:ident: $ty:ty| $value:expr,)*) => {
        $(impl Cell for $ty {
            fn value(self) -> Value {
                let $it = self;
                $value
            }
        })*
    };
}

cells! {
    |truth: bool| Value::Bool(truth),
    |number: i16| Value::Int(number.into()),
    |number: i32| Value::Int(number.into()),
    |number: u32| Value::Int(number.into()),
    |number: i64| Value::Int(number),
    |number: usize| Value::Int(number as i64),
    |number: f64| Value::Float(number),
    |ty: Type| Value::Int(ty.0.into()),
    |text: &str| Value::Text(text.to_owned()),
    |text: &String| Value::Text(text.clone()),
    |text: String| Value::Text(text),
}

impl<T: Cell> Cell for Option<T> {
    fn value(self) -> Value {
        self.map_or(Value::Null, T::value)
    }
}

impl<T: Cell> Cell for Vec<T> {
    fn value(self) -> Value {
        Value::List(self.into_iter().map(T::value).collect())
    }
}
