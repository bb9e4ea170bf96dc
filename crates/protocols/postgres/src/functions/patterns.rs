//! Regular expressions and `LIKE`.

use crate::{Error, Result};
use keystead_sql_streaming::functions::postgres::Pattern;
use std::cell::RefCell;
use std::rc::Rc;

const KEPT_PATTERNS: usize = 16;

/// The patterns that a query has compiled.
#[derive(Default)]
pub(crate) struct Patterns(RefCell<Vec<(String, bool, Rc<Pattern>)>>);

impl Patterns {
    pub(crate) fn get(&self, source: &str, ignores_case: bool) -> Result<Rc<Pattern>> {
        let mut kept = self.0.borrow_mut();
        if let Some((.., pattern)) = kept.iter().find(|known| known.0 == source && known.1 == ignores_case) {
            return Ok(pattern.clone());
        }
        let pattern = Rc::new(Pattern::new(source, if ignores_case { "si" } else { "s" })?);
        kept.truncate(KEPT_PATTERNS - 1);
        kept.insert(0, (source.to_owned(), ignores_case, pattern.clone()));
        Ok(pattern)
    }
}

/// The regular expression for a pattern of `LIKE`.
pub(crate) fn of_like(pattern: &str, escape: &str) -> Result<String> {
    let (mut regex, mut letters) = ("^".to_owned(), pattern.chars());
    while let Some(letter) = letters.next() {
        let plain = match letter {
            _ if escape.starts_with(letter) => {
                letters.next().ok_or_else(|| Error::new("22025", "LIKE pattern must not end with escape character"))?
            }
            '%' | '_' => {
                regex.push_str(if letter == '%' { ".*" } else { "." });
                continue;
            }
            _ => letter,
        };
        regex.extend("\\.+*?()|[]{}^$".contains(plain).then_some('\\').into_iter().chain([plain]));
    }
    Ok(regex + "$")
}
