//! Redis's glob patterns, matched without recursion.

/// Whether `text` matches a pattern with `*`, `?`, `[a-z]`, `[^a]` and backslash escapes.
pub(crate) fn matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // Only the last star ever needs to take more.
    let mut star: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            (star, pattern) = (Some((rest, text)), rest);
            continue;
        }
        let Some((byte, later)) = text.split_first() else { return pattern.is_empty() };
        match (step(pattern, *byte), star) {
            (Some(rest), _) => (pattern, text) = (rest, later),
            (None, Some((after_star, [_, from @ ..]))) => {
                (star, pattern, text) = (Some((after_star, from)), after_star, from);
            }
            (None, _) => return false,
        }
    }
}

/// The rest of the pattern, if its first element matches the byte.
fn step(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (is_negated, mut class) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => return Some(rest),
        [b'[', b'^', class @ ..] => (true, class),
        [b'[', class @ ..] => (false, class),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => return (*literal == byte).then_some(rest),
    };
    let mut found = false;
    loop {
        let (low, high, rest) = match class {
            [] => return (found != is_negated).then_some(class),
            [b']', rest @ ..] => return (found != is_negated).then_some(rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        found |= (*low..=*high).contains(&byte);
        class = rest;
    }
}
