//! The functions whose arguments have fixed types.

mod information;
pub(crate) mod json;
pub(crate) mod patterns;
mod privileges;
pub(crate) mod strings;

use crate::catalog::Catalog;
use crate::{Result, Type, Value};
use std::collections::BTreeSet;
use std::sync::LazyLock;

type Kernel = fn(&Call<'_>) -> Result<Value>;

pub(crate) struct Function {
    /// Separated by blanks.
    names: &'static str,
    pub(crate) parameters: &'static [Type],
    required: usize,
    /// The result is `NULL` if one of the first so many arguments is.
    strict: usize,
    pub(crate) result: Type,
    kernel: Kernel,
}

const fn function(names: &'static str, parameters: &'static [Type], result: Type, kernel: Kernel) -> Function {
    Function { names, parameters, required: parameters.len(), strict: parameters.len(), result, kernel }
}

impl Function {
    const fn requiring(self, required: usize) -> Function {
        Function { required, ..self }
    }

    const fn strict_in(self, strict: usize) -> Function {
        Function { strict, ..self }
    }

    fn is_named(&self, name: &str) -> bool {
        self.names.split(' ').any(|known| known == name)
    }

    pub(crate) fn apply(&self, call: &Call<'_>) -> Result<Value> {
        if call.values.iter().take(self.strict).any(Value::is_null) { Ok(Value::Null) } else { (self.kernel)(call) }
    }
}

pub(crate) struct Call<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) values: &'a [Value],
}

impl Call<'_> {
    fn text(&self, at: usize) -> &str {
        self.values.get(at).map_or("", text)
    }

    fn number(&self, at: usize) -> i64 {
        self.values.get(at).map_or(0, number)
    }

    fn is_true(&self, at: usize) -> bool {
        self.values.get(at) == Some(&Value::Bool(true))
    }
}

fn all() -> impl Iterator<Item = &'static Function> {
    information::FUNCTIONS.iter().chain(privileges::FUNCTIONS).chain(strings::FUNCTIONS)
}

pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    all().flat_map(|function| function.names.split_whitespace()).chain(["array_lower", "array_upper"])
}

/// Whether a call of it makes a statement a query of the catalogue.
pub(crate) fn is_about_catalog(name: &str) -> bool {
    static NAMES: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
        let listed =
            information::FUNCTIONS.iter().chain(privileges::FUNCTIONS).filter(|function| !function.is_named("now"));
        listed.flat_map(|function| function.names.split(' ')).chain(["pg_get_keywords", "pg_typeof"]).collect()
    });
    NAMES.contains(name)
}

pub(crate) fn takes_object(name: &str) -> bool {
    all().any(|function| function.parameters.iter().any(|ty| ty.is_oid()) && function.is_named(name))
}

pub(crate) fn find(name: &str, types: &[Type]) -> Option<&'static Function> {
    let fits = |(from, to): (&Type, &Type)| from.common(*to).is_some() || from.is_text() && to.is_reference();
    all().find(|function| {
        (function.required..=function.parameters.len()).contains(&types.len())
            && function.is_named(name)
            && types.iter().zip(function.parameters).all(fits)
    })
}

pub(crate) fn text(value: &Value) -> &str {
    if let Value::Text(text) = value { text } else { "" }
}

pub(crate) fn number(value: &Value) -> i64 {
    value.as_int().unwrap_or(0)
}

pub(crate) fn elements(value: &Value) -> &[Value] {
    if let Value::List(elements) = value { elements } else { &[] }
}

fn ok(result: impl crate::catalog::Cell) -> Result<Value> {
    Ok(result.value())
}
