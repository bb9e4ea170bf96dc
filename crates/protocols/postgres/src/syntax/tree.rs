//! The syntax tree of a query. Operators and special forms are calls.

use crate::{Type, Value};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Expr {
    Constant(Value, Type),
    /// By its index.
    Parameter(usize),
    Name(Vec<String>),
    /// `*`, possibly after a table's name.
    Star(Option<String>),
    Call(String, Vec<Expr>),
    /// A call with clauses that only aggregates have.
    Aggregate(Box<Aggregate>),
    Window {
        name: String,
        partition: Vec<Expr>,
        order: Vec<SortKey>,
    },
    Cast(Box<Expr>, Type),
    Case {
        operand: Option<Box<Expr>>,
        branches: Vec<(Expr, Expr)>,
        default: Box<Expr>,
    },
    /// A comparison with `ANY` or `ALL` of an array. `IN` is one too.
    Quantified {
        left: Box<Expr>,
        operator: String,
        is_all: bool,
        array: Box<Expr>,
    },
    Field(Box<Expr>, String),
    Subquery(Usage, Box<Query>),
}

impl Expr {
    pub(crate) const NULL: Expr = Expr::Constant(Value::Null, Type::UNKNOWN);

    pub(crate) fn call(name: &str, arguments: impl Into<Vec<Expr>>) -> Expr {
        Expr::Call(name.to_owned(), arguments.into())
    }
}

/// What an expression takes from a subquery.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Usage {
    Scalar,
    Exists,
    Array,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Aggregate {
    pub(crate) name: String,
    pub(crate) arguments: Vec<Expr>,
    pub(crate) is_distinct: bool,
    pub(crate) order: Vec<SortKey>,
    pub(crate) filter: Option<Expr>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Direction {
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
}

pub(crate) type SortKey = (Expr, Direction);

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Query {
    pub(crate) with: Vec<(Alias, Query)>,
    pub(crate) is_recursive: bool,
    pub(crate) body: Body,
    pub(crate) order: Vec<SortKey>,
    pub(crate) limit: Expr,
    pub(crate) offset: Expr,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Body {
    Select(Box<Select>),
    Values(Vec<Vec<Expr>>),
    Nested(Box<Query>),
    Set { operator: SetOperator, is_all: bool, left: Box<Body>, right: Box<Body> },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum SetOperator {
    Union,
    Intersect,
    Except,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Select {
    /// The keys of `DISTINCT ON`; none for `DISTINCT`.
    pub(crate) distinct: Option<Vec<Expr>>,
    pub(crate) items: Vec<(Expr, Option<String>)>,
    pub(crate) from: Vec<Table>,
    pub(crate) filter: Option<Expr>,
    pub(crate) group: Vec<Expr>,
    pub(crate) having: Option<Expr>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Alias {
    pub(crate) name: String,
    pub(crate) columns: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Table {
    Named(Vec<String>, Alias),
    Derived { query: Box<Query>, is_lateral: bool, alias: Alias },
    Function { name: String, arguments: Vec<Expr>, has_ordinality: bool, alias: Alias },
    Join { kind: JoinKind, left: Box<Table>, right: Box<Table>, on: Option<Expr>, using: Vec<String> },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum JoinKind {
    Inner,
    Left,
    Right,
}
