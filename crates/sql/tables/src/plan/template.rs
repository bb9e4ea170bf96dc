//! Takes the literals out of a statement's text, so that statements that differ only in them share a plan.

use std::ops::Range;

/// Longer statements take more time to run than to plan.
const MAX_BYTES: usize = 64 << 10;
const VERBS: [&str; 4] = ["SELECT", "INSERT", "UPDATE", "DELETE"];
/// A literal is taken out behind these words and signs, and in the lists that they open.
const BEFORE_VALUES: [&str; 12] =
    ["=", "<", ">", "+", "-", "AND", "BETWEEN", "LIMIT", "OFFSET", "VALUES", "IN", "CAST"];
const TYPED: [(&str, &str); 2] = [("TIMESTAMP", " AS TIMESTAMP(6))"), ("DATE", " AS DATE)")];

/// A statement's text with `?` for each literal, and the literals.
#[derive(Debug, Default)]
pub struct Template {
    pub(super) key: String,
    /// The text of all literals.
    values: String,
    literals: Vec<Place>,
    /// The highest number of the statement's own parameters.
    pub parameters: usize,
}

#[derive(Debug)]
struct Place {
    in_key: usize,
    in_values: Range<usize>,
    is_number: bool,
}

pub(super) enum Literal<'a> {
    Number(&'a str),
    Text(&'a str),
}

fn is_word_byte(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

fn length_while(text: &str, from: usize, is_part: impl Fn(&u8) -> bool) -> usize {
    from + text.as_bytes()[from..].iter().take_while(|byte| is_part(byte)).count()
}

/// The length of a string or name with its quotes, of which two stand for one.
fn quoted_length(text: &str) -> Option<usize> {
    let (quote, mut length) = (text.chars().next()?, 0);
    while text[length..].starts_with(quote) {
        length += text[length + 1..].find(quote)? + 2;
    }
    Some(length)
}

impl Template {
    /// `None` for other kinds of statements, for several, and for text that only the parser can read.
    pub fn of(text: &str) -> Option<Template> {
        let mut rest = text.trim_ascii().trim_end_matches(';').trim_ascii_end();
        let verb = rest.get(..length_while(rest, 0, is_word_byte))?;
        if text.len() > MAX_BYTES || !VERBS.iter().any(|known| known.eq_ignore_ascii_case(verb)) {
            return None;
        }
        let mut template = Template { key: String::with_capacity(rest.len()), ..Template::default() };
        // One bit for each open parenthesis, the innermost lowest: whether it holds values.
        let (mut lists, mut previous, mut takes_value) = (0_u64, "", false);
        while !rest.is_empty() {
            let length = match rest.as_bytes() {
                [b'-', b'-', ..] | [b'/', b'*', ..] | [b'?' | b';', ..] => return None,
                [b'\'' | b'"' | b'`', ..] => quoted_length(rest)?,
                [b'-', b'0'..=b'9', ..] if !takes_value => 1,
                [b'-', b'0'..=b'9', ..] | [b'0'..=b'9', ..] => {
                    length_while(rest, 1, |it| is_word_byte(it) || *it == b'.')
                }
                [first, ..] if is_word_byte(first) => length_while(rest, 0, is_word_byte),
                _ => 1,
            };
            let (token, behind) = rest.split_at(length);
            let next = behind.trim_ascii_start();
            rest = behind;
            match token.as_bytes() {
                [first, ..] if first.is_ascii_whitespace() => {
                    template.key.push_str(token);
                    continue;
                }
                // A prefix changes how a string is read.
                [first, ..] if is_word_byte(first) && behind.starts_with(['\'', '&']) => return None,
                [b'$', ..] => {
                    template.parameters = template.parameters.max(token[1..].parse::<u16>().ok()?.into());
                    template.key.push_str(token);
                }
                [b'\'', ..] if takes_value => template.take_text(token),
                [b'-', _, ..] | [b'0'..=b'9', ..] if takes_value && is_plain_number(token) => {
                    template.take(token, true)
                }
                _ => match TYPED.iter().find(|(name, _)| takes_value && name.eq_ignore_ascii_case(token)) {
                    Some((_, end)) if next.starts_with('\'') => {
                        let string;
                        (string, rest) = next.split_at(quoted_length(next)?);
                        template.key.push_str("CAST(");
                        template.take_text(string);
                        template.key.push_str(end);
                    }
                    _ => template.key.push_str(token),
                },
            }
            match token {
                "(" => lists = lists << 1 | u64::from(takes_value || previous == ","),
                ")" => lists >>= 1,
                _ => {}
            }
            takes_value = match token {
                "(" | "," => lists & 1 == 1,
                _ => BEFORE_VALUES.iter().any(|known| known.eq_ignore_ascii_case(token)),
            };
            previous = token;
        }
        Some(template)
    }

    fn take_text(&mut self, string: &str) {
        match &string[1..string.len() - 1] {
            text if text.contains('\'') => self.take(&text.replace("''", "'"), false),
            text => self.take(text, false),
        }
    }

    fn take(&mut self, value: &str, is_number: bool) {
        let in_values = self.values.len()..self.values.len() + value.len();
        self.literals.push(Place { in_key: self.key.len(), in_values, is_number });
        self.values.push_str(value);
        self.key.push('?');
    }

    /// The statement to plan. Its literals are the parameters that follow its own.
    pub fn statement(&self) -> String {
        let (mut text, mut copied) = (String::new(), 0);
        for (number, Place { in_key, .. }) in (self.parameters + 1..).zip(&self.literals) {
            text.extend([&self.key[copied..*in_key], &format!(" ${number} ")]);
            copied = in_key + 1;
        }
        text + &self.key[copied..]
    }

    pub(super) fn literal(&self, at: usize) -> Option<Literal<'_>> {
        let Place { in_values, is_number, .. } = self.literals.get(at)?;
        let text = &self.values[in_values.clone()];
        Some(if *is_number { Literal::Number(text) } else { Literal::Text(text) })
    }
}

fn is_plain_number(token: &str) -> bool {
    let unsigned = token.strip_prefix('-').unwrap_or(token);
    unsigned.splitn(2, '.').all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(text: &str) -> Option<(String, Vec<String>)> {
        let template = Template::of(text)?;
        let shown = |literal| match literal {
            Literal::Number(number) => format!("#{number}"),
            Literal::Text(text) => text.to_owned(),
        };
        Some((template.key.clone(), (0..).map_while(|at| template.literal(at)).map(shown).collect()))
    }

    #[test]
    fn values_are_taken_out_and_the_rest_stays() {
        for (text, key, literals) in [
            ("select a1 from t where k = 'it''s ?;' ;\n", "select a1 from t where k = ?", &["it's ?;"][..]),
            (
                "SELECT \"a=1\" FROM t WHERE n>=-1.50 AND m IN (1, 2e3) ORDER BY 1 LIMIT 5",
                "SELECT \"a=1\" FROM t WHERE n>=? AND m IN (?, 2e3) ORDER BY 1 LIMIT ?",
                &["#-1.50", "#1", "#5"],
            ),
            (
                "UPDATE t SET n = n -1, d = CAST(2 AS DECIMAL(9,2)) WHERE k = $2",
                "UPDATE t SET n = n -?, d = CAST(? AS DECIMAL(9,2)) WHERE k = $2",
                &["#1", "#2"],
            ),
            (
                "INSERT INTO t VALUES (1, '', f(3)), (-4, date '2026-01-02', NOW() - INTERVAL '1' DAY)",
                "INSERT INTO t VALUES (?, ?, f(3)), (?, CAST(? AS DATE), NOW() - INTERVAL '1' DAY)",
                &["#1", "", "#-4", "2026-01-02"],
            ),
        ] {
            assert_eq!(parts(text), Some((key.to_owned(), literals.iter().map(|it| (*it).to_owned()).collect())));
        }
        let template = Template::of("DELETE FROM t WHERE a=$2 AND \"?\"='x'").unwrap();
        assert_eq!((template.parameters, template.statement()), (2, "DELETE FROM t WHERE a=$2 AND \"?\"= $3 ".into()));
    }

    #[test]
    fn text_that_needs_the_parser_has_no_template() {
        for end in
            ["= ?", "= E'\\''", "= U&'a'", "= $$'$$", "= 1; DROP TABLE t", "= 1 -- '", "/* ' */", "= 'a", "= \"a"]
        {
            assert_eq!(parts(&format!("SELECT * FROM t WHERE k {end}")), None, "{end}");
        }
        assert_eq!((parts("SHOW TABLES"), parts(""), parts("é")), (None, None, None));
    }
}
