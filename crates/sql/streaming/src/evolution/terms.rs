//! Identities of values and of sets of rows. Equal terms have one id, so they never grow with the depth of a plan.

use super::conditions::{Bound, canonical};
use crate::data::{SqlType, Value};
use crate::expr::Expr;
use crate::functions::is_volatile;
use crate::tables::Table;
use foldhash::HashMap;
use std::collections::{BTreeMap, BTreeSet};

pub(super) type Id = usize;

const MAX_TEXT_CHARACTERS: usize = 200;
/// An expression that computes a column from a saved row has at most this many nodes.
const MAX_DERIVED_NODES: usize = 1_000;

#[derive(Clone, PartialEq, Eq, Hash)]
enum Head {
    Literal(Value, SqlType),
    Call(String, SqlType),
    /// Anything that cannot be evaluated.
    Other(String),
}

struct Term {
    head: Head,
    parts: Vec<Id>,
    /// For messages.
    text: String,
    /// For a column that the saved job lacked: its value in the rows from before the savepoint.
    initial: Option<Expr>,
}

#[derive(Default)]
pub(super) struct Terms {
    terms: Vec<Term>,
    ids: HashMap<(Head, Vec<Id>), Id>,
    /// The first name of each table that is looked up, by its options.
    lookups: BTreeMap<BTreeMap<String, String>, String>,
}

impl Terms {
    fn intern(&mut self, head: Head, parts: Vec<Id>, mut text: String) -> Id {
        if let Some((end, _)) = text.char_indices().nth(MAX_TEXT_CHARACTERS) {
            text.replace_range(end.., "...");
        }
        *self.ids.entry((head.clone(), parts.clone())).or_insert_with(|| {
            self.terms.push(Term { head, parts, text, initial: None });
            self.terms.len() - 1
        })
    }

    /// The term with this label and these parts. `text` is not part of its identity.
    pub(super) fn named(&mut self, label: impl Into<String>, parts: impl Into<Vec<Id>>, text: String) -> Id {
        self.intern(Head::Other(label.into()), parts.into(), text)
    }

    /// As [`Terms::named`], with the text of the last part.
    pub(super) fn of(&mut self, label: impl Into<String>, parts: impl Into<Vec<Id>>) -> Id {
        let parts = parts.into();
        let text = parts.last().map(|last| self.text(*last).to_owned()).unwrap_or_default();
        self.named(label, parts, text)
    }

    /// An expression over columns with these ids.
    pub(super) fn expr(&mut self, expr: &Expr, columns: &[Id]) -> Id {
        self.canonical_expr(&canonical(expr), columns)
    }

    fn canonical_expr(&mut self, expr: &Expr, columns: &[Id]) -> Id {
        match expr {
            Expr::Column(at) => columns[*at],
            Expr::Literal(value, ty) => {
                self.intern(Head::Literal(value.clone(), ty.clone()), Vec::new(), expr.describe(&[]))
            }
            Expr::Call(name, arguments, ty) => {
                let parts: Vec<Id> = arguments.iter().map(|argument| self.canonical_expr(argument, columns)).collect();
                let names: Vec<String> = parts.iter().map(|part| self.text(*part).to_owned()).collect();
                let shallow = Expr::Call(name.clone(), (0..parts.len()).map(Expr::Column).collect(), ty.clone());
                self.intern(Head::Call(name.clone(), ty.clone()), parts, shallow.describe(&names))
            }
            _ => unreachable!("there are three kinds of expression"),
        }
    }

    /// The parts of a condition, whatever their order.
    pub(super) fn conjuncts(&mut self, condition: Option<&Expr>, columns: &[Id]) -> BTreeSet<Id> {
        let parts = condition.map(canonical).into_iter().flat_map(Expr::conjuncts);
        let parts = parts.map(|part| self.canonical_expr(&part, columns)).collect();
        self.without_implied(&parts)
    }

    /// Leaves out the bounds that follow from another of these conditions, as `x > 1` does from `x = 5`.
    pub(super) fn without_implied(&self, conditions: &BTreeSet<Id>) -> BTreeSet<Id> {
        let bounds = Vec::from_iter(conditions.iter().filter_map(|id| Some((*id, self.bound(*id)?))));
        let mut kept = conditions.clone();
        for (id, (value, bound)) in &bounds {
            let implies = |(other, (other_value, other_bound)): &(Id, (Id, Bound<'_>))| {
                other != id && other_value == value && kept.contains(other) && other_bound.implies(*bound)
            };
            if bounds.iter().any(implies) {
                kept.remove(id);
            }
        }
        kept
    }

    /// The value that a condition compares with a constant, and how. Both have one type, as in every stored call.
    fn bound(&self, condition: Id) -> Option<(Id, Bound<'_>)> {
        let Term { head: Head::Call(operator, _), parts, .. } = &self.terms[condition] else { return None };
        let [value, constant] = parts[..] else { return None };
        let Head::Literal(constant, ty) = &self.terms[constant].head else { return None };
        let is_comparison = matches!(operator.as_str(), "=" | "<>" | "<" | "<=" | ">" | ">=");
        (is_comparison && !constant.is_null() && !ty.is_nested()).then_some((value, Bound { operator, constant }))
    }

    /// Whether a term is computed from these and from constants alone.
    pub(super) fn is_function_of(&self, id: Id, arguments: &[Id]) -> bool {
        let mut open = vec![id];
        let mut seen = BTreeSet::new();
        while let Some(id) = open.pop() {
            if arguments.contains(&id) || !seen.insert(id) {
                continue;
            }
            match &self.terms[id].head {
                Head::Literal(..) => {}
                Head::Call(name, _) if !is_volatile(name) => open.extend(&self.terms[id].parts),
                Head::Call(..) | Head::Other(_) => return false,
            }
        }
        true
    }

    /// Whether no row meets all of these conditions, because one is constant or two bounds exclude each other.
    pub(super) fn are_never_true(&self, conditions: &BTreeSet<Id>) -> bool {
        let is_false = |id: &Id| matches!(self.terms[*id].head, Head::Literal(Value::Null | Value::Bool(false), _));
        let bounds = Vec::from_iter(conditions.iter().filter_map(|id| self.bound(*id)));
        let is_excluded = |(value, bound): &(Id, Bound<'_>)| {
            bounds.iter().any(|(other_value, other)| other_value == value && other.implies(bound.negated()))
        };
        conditions.iter().any(is_false) || bounds.iter().any(is_excluded)
    }

    /// The name of a lookup table, or the one that it had before it was renamed.
    pub(super) fn lookup_name(&mut self, table: &Table) -> &str {
        let mut options = table.options.clone();
        if table.connector() == "keystead" {
            options.entry("map".to_owned()).or_insert_with(|| table.name.clone());
        }
        self.lookups.entry(options).or_insert_with(|| table.name.clone())
    }

    pub(super) fn is_null(&self, id: Id) -> bool {
        matches!(self.terms[id].head, Head::Literal(Value::Null, _))
    }

    pub(super) fn text(&self, id: Id) -> &str {
        &self.terms[id].text
    }

    pub(super) fn list<'a>(&self, ids: impl IntoIterator<Item = &'a Id>, separator: &str) -> String {
        ids.into_iter().map(|id| self.text(*id)).collect::<Vec<_>>().join(separator)
    }

    pub(super) fn set_initial(&mut self, id: Id, value: Expr) {
        self.terms[id].initial = Some(value);
    }

    /// The value that a term has for a row from before the savepoint, as an expression over its saved columns.
    pub(super) fn derive(&self, id: Id, saved: &[Id]) -> Option<Expr> {
        self.derive_within(id, saved, &mut { MAX_DERIVED_NODES }).filter(|expr| !expr.is_volatile())
    }

    fn derive_within(&self, id: Id, saved: &[Id], nodes: &mut usize) -> Option<Expr> {
        *nodes = nodes.checked_sub(1)?;
        let term = &self.terms[id];
        match (saved.iter().position(|column| *column == id), &term.head) {
            (Some(at), _) => Some(Expr::Column(at)),
            (None, Head::Literal(value, ty)) => Some(Expr::Literal(value.clone(), ty.clone())),
            (None, Head::Call(name, ty)) => {
                let arguments = term.parts.iter().map(|part| self.derive_within(*part, saved, nodes));
                Some(Expr::Call(name.clone(), arguments.collect::<Option<_>>()?, ty.clone()))
            }
            (None, Head::Other(_)) => term.initial.clone(),
        }
    }

    /// By id: whether a term is computed from one of these.
    pub(super) fn dependents(&self, of: &BTreeSet<Id>) -> Vec<bool> {
        let mut depends: Vec<bool> = Vec::new();
        for (id, term) in self.terms.iter().enumerate() {
            depends.push(of.contains(&id) || term.parts.iter().any(|part| depends[*part]));
        }
        depends
    }
}
