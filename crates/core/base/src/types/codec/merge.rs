//! Applies a program's change to a stored value of which it may know only a part.
//!
//! Three trees take part: `old` is stored, `known` is what the program writes for `old` unchanged, and `new` is what
//! it wants to write. What `old` has beyond `known` is carried over. If its place in `new` is in doubt, the merge fails.

use super::super::tree::Tree;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ptr;

/// How often a value may be decoded to tell its unknown fields from those read under another name.
const MAX_PROBES: usize = 1024;

/// Fields of `old`, by the address of their value.
type Fields = BTreeSet<*const Tree>;

/// Fields that `known` lacks, by their name and the names beside them. Those of one type form one group, so a long
/// list needs no more probes than a short one.
type Groups<'a> = BTreeMap<(Vec<&'a Tree>, &'a Tree), Vec<*const Tree>>;

/// `new`, with the unknown fields and untouched numbers of `old`. `reread` decodes and encodes as the program does.
pub(super) fn merge(
    old: &Tree,
    known: &Tree,
    new: &Tree,
    reread: &dyn Fn(&Tree) -> Result<Tree, String>,
) -> Result<Tree, String> {
    let renamed = renamed_fields(old, known, reread)?;
    Merge { renamed }.value(old, known, new)
}

/// The fields that `known` lacks although the program reads them: removing one changes the decoded value.
fn renamed_fields(old: &Tree, known: &Tree, reread: &dyn Fn(&Tree) -> Result<Tree, String>) -> Result<Fields, String> {
    let mut groups = Groups::new();
    collect_missing(old, known, &mut groups);
    let groups: Vec<_> = groups.into_values().collect();
    let mut renamed = Fields::new();
    if groups.is_empty() {
        return Ok(renamed);
    }
    let expected = known.sorted();
    let is_ignored = |gone: &Fields| reread(&without(old, gone)).is_ok_and(|again| again.sorted() == expected);
    let mut pending = vec![groups.as_slice()];
    for _ in 0..MAX_PROBES {
        let Some(part) = pending.pop() else { break };
        let gone: Fields = part.iter().flatten().copied().collect();
        if is_ignored(&gone) {
            continue;
        }
        if part.len() == 1 {
            renamed.extend(gone);
        } else {
            let (left, right) = part.split_at(part.len() / 2);
            pending.extend([left, right]);
        }
    }
    // A type that decodes differently each time, as with a random default, makes every field look read.
    if !pending.is_empty() || (!renamed.is_empty() && !is_ignored(&Fields::new())) {
        return Err("the fields that this program reads cannot be told from those that it does not know".to_owned());
    }
    Ok(renamed)
}

fn collect_missing<'a>(old: &'a Tree, known: &'a Tree, groups: &mut Groups<'a>) {
    match (old, known) {
        (Tree::Map(old), Tree::Map(known)) => {
            let known = by_name(known);
            for (name, value) in old {
                if let Some(inner) = known.get(name) {
                    collect_missing(value, inner, groups);
                } else {
                    // The first names identify a type well enough, and a wide map stays cheap.
                    let beside = known.keys().copied().take(16).collect();
                    groups.entry((beside, name)).or_default().push(ptr::from_ref(value));
                }
            }
        }
        (Tree::List(old), Tree::List(known)) if is_in_order(old, known) => {
            old.iter().zip(known).for_each(|(old, known)| collect_missing(old, known, groups));
        }
        _ => {}
    }
}

fn without(tree: &Tree, gone: &Fields) -> Tree {
    match tree {
        Tree::List(items) => Tree::List(items.iter().map(|item| without(item, gone)).collect()),
        Tree::Map(fields) => {
            let kept = fields.iter().filter(|(_, value)| !gone.contains(&ptr::from_ref(value)));
            Tree::Map(kept.map(|(name, value)| (name.clone(), without(value, gone))).collect())
        }
        scalar => scalar.clone(),
    }
}

fn by_name(fields: &[(Tree, Tree)]) -> BTreeMap<&Tree, &Tree> {
    fields.iter().map(|(name, value)| (name, value)).collect()
}

/// The names of the fields at every depth.
fn names(tree: &Tree) -> BTreeSet<&Tree> {
    let (mut names, mut pending) = (BTreeSet::new(), vec![tree]);
    while let Some(tree) = pending.pop() {
        match tree {
            Tree::List(items) => pending.extend(items),
            Tree::Map(fields) => {
                names.extend(fields.iter().map(|(name, _)| name));
                pending.extend(fields.iter().map(|(_, value)| value));
            }
            _ => {}
        }
    }
    names
}

/// The scalars of a list's element by their path, except those of inner lists, which have an order of their own.
fn scalars(element: &Tree) -> BTreeMap<Vec<&Tree>, &Tree> {
    let (mut found, mut pending) = (BTreeMap::new(), vec![(Vec::new(), element)]);
    while let Some((path, tree)) = pending.pop() {
        match tree {
            Tree::List(_) => {}
            Tree::Map(fields) => {
                pending.extend(fields.iter().map(|(name, value)| ([path.as_slice(), &[name]].concat(), value)));
            }
            scalar => {
                found.insert(path, scalar);
            }
        }
    }
    found
}

/// Whether decoding left each element in its place. A set does not: a stored scalar shows up in another element.
fn is_in_order(old: &[Tree], known: &[Tree]) -> bool {
    if old.len() != known.len() {
        return false;
    }
    let known: Vec<_> = known.iter().map(scalars).collect();
    let anywhere: BTreeSet<_> = known.iter().flatten().collect();
    old.iter().zip(&known).all(|(old, here)| {
        scalars(old).iter().all(|(path, value)| here.get(path) == Some(value) || !anywhere.contains(&(path, value)))
    })
}

/// A JSON number's significant digits, which are the same for `1.50` and `15e-1`.
fn digits(number: &str) -> String {
    let mantissa = number.chars().take_while(|c| !matches!(c, 'e' | 'E'));
    mantissa.filter(char::is_ascii_digit).collect::<String>().trim_matches('0').to_owned()
}

/// Whether `known` has fewer digits than `old`. The JSON parser may miss a double by its last bits, which does not count.
fn loses_digits(old: &str, known: &str) -> bool {
    let is_same_double = old.parse::<f64>().ok().zip(known.parse::<f64>().ok()).is_some_and(|(stored, read)| {
        digits(old) == digits(&format!("{stored:e}")) && stored.to_bits().abs_diff(read.to_bits()) <= 2
    });
    digits(old) != digits(known) && !is_same_double
}

/// For each element of `new`, the position of an equal one in `known`. Equal elements are paired in order, and first
/// those whose inner lists have the same order too.
fn origins(known: &[Tree], new: &[Tree]) -> Vec<Option<usize>> {
    let mut origins = vec![None; new.len()];
    for normalised in [Tree::with_sorted_maps, Tree::sorted] {
        let paired: BTreeSet<usize> = origins.iter().flatten().copied().collect();
        let mut places: BTreeMap<Tree, VecDeque<usize>> = BTreeMap::new();
        for (at, element) in known.iter().enumerate().filter(|(at, _)| !paired.contains(at)) {
            places.entry(normalised(element)).or_default().push_back(at);
        }
        for (element, origin) in new.iter().zip(&mut origins).filter(|(_, origin)| origin.is_none()) {
            *origin = places.get_mut(&normalised(element)).and_then(VecDeque::pop_front);
        }
    }
    origins
}

fn in_doubt() -> String {
    "a changed list has elements with fields or digits that this program does not know, and it is not certain which \
     elements they now belong to"
        .to_owned()
}

struct Merge {
    renamed: Fields,
}

impl Merge {
    fn value(&self, old: &Tree, known: &Tree, new: &Tree) -> Result<Tree, String> {
        match (old, known, new) {
            (Tree::Map(stored), Tree::Map(read), Tree::Map(wanted)) => {
                let mut renamed = stored.iter().filter(|(_, value)| self.is_renamed(value));
                if renamed.any(|(_, value)| !names(value).is_subset(&names(known))) {
                    return Err("a field that this program renames holds fields that it does not know".to_owned());
                }
                self.map(stored, read, wanted).map(Tree::Map)
            }
            (Tree::List(stored), Tree::List(read), Tree::List(wanted)) if is_in_order(stored, read) => {
                self.list(stored, read, wanted).map(Tree::List)
            }
            // A set, whose elements cannot be traced to the stored ones.
            (Tree::List(_), Tree::List(_), Tree::List(_)) => {
                if names(old).is_subset(&names(known)) {
                    Ok(new.clone())
                } else if known.sorted() == new.sorted() {
                    Ok(old.clone())
                } else {
                    Err(in_doubt())
                }
            }
            _ if known == new => Ok(old.clone()),
            _ => Ok(new.clone()),
        }
    }

    fn is_renamed(&self, field: &Tree) -> bool {
        self.renamed.contains(&ptr::from_ref(field))
    }

    fn map(
        &self,
        old: &[(Tree, Tree)],
        known: &[(Tree, Tree)],
        new: &[(Tree, Tree)],
    ) -> Result<Vec<(Tree, Tree)>, String> {
        let (stored, read, wanted) = (by_name(old), by_name(known), by_name(new));
        let mut merged = Vec::with_capacity(new.len());
        for (name, value) in new {
            let value = match stored.get(name).zip(read.get(name)) {
                Some((old, known)) => self.value(old, known, value)?,
                None => value.clone(),
            };
            merged.push((name.clone(), value));
        }
        for (name, value) in old {
            if !read.contains_key(name) && !wanted.contains_key(name) && !self.is_renamed(value) {
                merged.push((name.clone(), value.clone()));
            }
        }
        Ok(merged)
    }

    /// Elements have no identity but their content, so only unchanged ones can be followed.
    fn list(&self, old: &[Tree], known: &[Tree], new: &[Tree]) -> Result<Vec<Tree>, String> {
        let before: Vec<_> = known.iter().map(Tree::sorted).collect();
        let after: Vec<_> = new.iter().map(Tree::sorted).collect();
        let origins = origins(known, new);
        if !after.starts_with(&before) {
            let mut counts: BTreeMap<&Tree, (usize, usize)> = BTreeMap::new();
            before.iter().for_each(|element| counts.entry(element).or_default().0 += 1);
            after.iter().for_each(|element| counts.entry(element).or_default().1 += 1);
            let has_additions = origins.contains(&None);
            for ((old, known), element) in old.iter().zip(known).zip(&before) {
                let (was, is) = counts[element];
                // An element that is gone may have been edited into an added one, and equal ones cannot be told apart.
                let is_certain = was == is || (is == 0 && !has_additions);
                if !is_certain && matches!(old, Tree::Map(_) | Tree::List(_)) && self.holds_more(old, known) {
                    return Err(in_doubt());
                }
            }
        }
        let element = |(new, origin): (&Tree, Option<usize>)| match origin {
            Some(at) => self.value(&old[at], &known[at], new),
            None => Ok(new.clone()),
        };
        new.iter().zip(origins).map(element).collect()
    }

    /// Whether writing `known` in place of `old` would lose fields or digits.
    fn holds_more(&self, old: &Tree, known: &Tree) -> bool {
        match (old, known) {
            (Tree::Map(stored), Tree::Map(read)) => {
                let read = by_name(read);
                stored.iter().any(|(name, value)| match read.get(name) {
                    Some(inner) => self.holds_more(value, inner),
                    None if self.is_renamed(value) => !names(value).is_subset(&names(known)),
                    // The program's type may leave out a field that has no value.
                    None => !matches!(value, Tree::Nil) && !matches!(value, Tree::List(items) if items.is_empty()),
                })
            }
            (Tree::List(old), Tree::List(known)) if is_in_order(old, known) => {
                old.iter().zip(known).any(|(old, known)| self.holds_more(old, known))
            }
            (Tree::List(_), Tree::List(_)) => !names(old).is_subset(&names(known)),
            (Tree::Number(old), Tree::Number(known)) => loses_digits(old, known),
            (Tree::Double(old), Tree::Single(known)) => *old != f64::from(f32::from_bits(*known)).to_bits(),
            _ => false,
        }
    }
}
