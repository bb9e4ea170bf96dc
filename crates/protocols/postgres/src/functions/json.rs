//! Builds JSON.

use crate::codec::text::to_text;
use crate::{Error, Result, Type, Value};

pub(crate) fn takes(ty: Type) -> bool {
    let ty = ty.element().unwrap_or(ty).or_text();
    ty.is_text() || ty.is_integer() && !ty.is_reference() || matches!(ty, Type::BOOL | Type::JSON)
}

fn string(value: &Value, ty: Type) -> String {
    serde_json::Value::String(to_text(value, ty)).to_string()
}

fn json(value: &Value, ty: Type) -> String {
    match (value, ty) {
        (Value::Null, _) => "null".to_owned(),
        (Value::Bool(truth), _) => truth.to_string(),
        (Value::List(values), _) => array(values.iter(), ty.element().unwrap_or(Type::TEXT), ","),
        (_, Type::INT2 | Type::INT4 | Type::INT8 | Type::JSON) => to_text(value, ty),
        _ => string(value, ty),
    }
}

pub(crate) fn array<'a>(values: impl Iterator<Item = &'a Value>, ty: Type, separator: &str) -> String {
    format!("[{}]", Vec::from_iter(values.map(|value| json(value, ty))).join(separator))
}

/// An object of alternating keys and values.
pub(crate) fn object(values: &[Value], types: &[Type]) -> Result<Value> {
    let member = |(pair, types): (&[Value], &[Type])| match pair[0] {
        Value::Null => Err(Error::new("22004", "the key of an object cannot be null")),
        _ => Ok(format!("{} : {}", string(&pair[0], types[0]), json(&pair[1], types[1]))),
    };
    let members = values.chunks(2).zip(types.chunks(2)).map(member).collect::<Result<Vec<_>>>()?;
    Ok(Value::Text(format!("{{{}}}", members.join(", "))))
}
