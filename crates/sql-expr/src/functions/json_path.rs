//! JSON paths: `[lax | strict] $.name['name'][0][*].*`.

use crate::data::text::quoted;
use keystead_stream::{Error, Result};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

pub(super) struct Path {
    /// Whether a missing part gives nothing instead of an error.
    pub(super) is_lax: bool,
    steps: Vec<Step>,
}

enum Step {
    Member(String),
    /// A negative index counts from the end.
    Index(i64),
    All,
}

/// The members of an object, ordered by name.
pub(super) fn members(json: &RawValue) -> Option<BTreeMap<String, &RawValue>> {
    json.get().starts_with('{').then(|| serde_json::from_str(json.get()).ok())?
}

pub(super) fn elements(json: &RawValue) -> Option<Vec<&RawValue>> {
    json.get().starts_with('[').then(|| serde_json::from_str(json.get()).ok())?
}

impl Path {
    pub(super) fn new(source: &str) -> Result<Path> {
        Path::read(source.trim()).ok_or_else(|| {
            Error::failed(format!("the JSON path {} is not supported", quoted(source)))
                .with_remedy("start with $, and go on with .name, ['name'], [0] or [*]")
        })
    }

    fn read(source: &str) -> Option<Path> {
        let (mode, mut rest) = source.split_once('$')?;
        let is_lax = mode.trim().eq_ignore_ascii_case("lax");
        let mut steps = Vec::new();
        while !rest.is_empty() {
            let (step, after) = if let Some(inside) = rest.strip_prefix('[').or_else(|| rest.strip_prefix(".[")) {
                match inside.chars().next()? {
                    quote @ ('\'' | '"') => {
                        let (name, after) = inside[1..].split_once(quote)?;
                        let unescaped =
                            serde_json::from_str(&format!("\"{name}\"")).unwrap_or_else(|_| name.to_owned());
                        (Step::Member(unescaped), after.strip_prefix(']')?)
                    }
                    _ => match inside.split_once(']')? {
                        ("*", after) => (Step::All, after),
                        (index, after) => (Step::Index(index.trim().parse().ok()?), after),
                    },
                }
            } else {
                let name = rest.strip_prefix('.')?;
                match name.split_at(name.find(['.', '[']).unwrap_or(name.len())) {
                    ("*", after) => (Step::All, after),
                    (name, _) if name.is_empty() || name.contains(['(', ' ']) => return None,
                    (name, after) => (Step::Member(name.to_owned()), after),
                }
            };
            steps.push(step);
            rest = after;
        }
        (is_lax || mode.is_empty() || mode.trim().eq_ignore_ascii_case("strict")).then_some(Path { is_lax, steps })
    }

    /// Whether it has a `*`, so that its result is an array of all that it finds.
    pub(super) fn finds_many(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::All))
    }

    /// `None` if a strict path does not fit the document before its first `*`.
    pub(super) fn find<'a>(&self, root: &'a RawValue) -> Option<Vec<&'a RawValue>> {
        let take = |json: &'a RawValue, step: &Step| match step {
            Step::Member(name) => Some(vec![members(json)?.remove(name)?]),
            Step::Index(index) => {
                let all = elements(json)?;
                let at = usize::try_from(if *index < 0 { index + all.len() as i64 } else { *index }).ok();
                Some(at.and_then(|at| all.get(at).copied()).into_iter().collect())
            }
            Step::All => elements(json).or_else(|| {
                // The members keep the order of the text.
                let mut values: Vec<_> = members(json).unwrap_or_default().into_values().collect();
                values.sort_by_key(|value| value.get().as_ptr());
                Some(values)
            }),
        };
        let mut may_miss = self.is_lax;
        self.steps.iter().try_fold(vec![root], |found, step| {
            may_miss |= matches!(step, Step::All);
            match found[..] {
                [json] if !may_miss => take(json, step),
                _ => Some(found.into_iter().filter_map(|json| take(json, step)).flatten().collect()),
            }
        })
    }
}
