//! Splits MySQL's statements into tokens.

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    Word(String),
    /// In backticks or double quotes.
    Quoted(String),
    Text(String),
    Mark(char),
}

impl Token {
    /// Whether it is one of these keywords, which are separated by `|`.
    pub(crate) fn is(&self, keywords: &str) -> bool {
        matches!(self, Token::Word(word) if keywords.split('|').any(|it| it.eq_ignore_ascii_case(word)))
    }

    pub(crate) fn name(&self) -> Option<&str> {
        if let Token::Word(name) | Token::Quoted(name) = self { Some(name) } else { None }
    }
}

/// Moves past a phrase such as `ON DELETE|UPDATE`, if it comes next.
pub(crate) fn skip(tokens: &mut &[Token], phrase: &str) -> bool {
    let mut rest = *tokens;
    let is_next = phrase.split(' ').all(|keywords| rest.split_off_first().is_some_and(|it| it.is(keywords)));
    if is_next {
        *tokens = rest;
    }
    is_next
}

pub(crate) fn contains(tokens: &[Token], phrase: &str) -> bool {
    (0..tokens.len()).any(|at| skip(&mut &tokens[at..], phrase))
}

/// Takes a table's name and its database, which is `default` unless it is given.
pub(crate) fn table_name<'a>(tokens: &mut &'a [Token], default: &'a str) -> Option<(&'a str, &'a str)> {
    let first = tokens.split_off_first()?.name()?;
    let [Token::Mark('.'), second, rest @ ..] = *tokens else { return Some((default, first)) };
    *tokens = rest;
    Some((first, second.name()?))
}

/// Comments are dropped, except those that the server executes.
pub(crate) fn split(mut text: &str, has_escapes: bool) -> Vec<Token> {
    let is_of_word = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '$') || !it.is_ascii();
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        text = if let Some(rest) = text.strip_prefix("/*!").or(text.strip_prefix("/*M!")) {
            rest.trim_start_matches(|it: char| it.is_ascii_digit())
        } else if let Some(rest) = text.strip_prefix("/*") {
            rest.split_once("*/").unwrap_or_default().1
        } else if let Some(rest) = text.strip_prefix("*/") {
            rest
        } else if matches!(text.as_bytes(), [b'#', ..] | [b'-', b'-', ..=b' ', ..]) {
            text.split_once('\n').unwrap_or_default().1
        } else if matches!(first, '\'' | '"' | '`') {
            let (content, rest) = unquote(&text[1..], first, has_escapes && first != '`');
            tokens.push(if first == '\'' { Token::Text(content) } else { Token::Quoted(content) });
            rest
        } else if is_of_word(first) {
            let (word, rest) = text.split_at(text.find(|it| !is_of_word(it)).unwrap_or(text.len()));
            tokens.push(Token::Word(word.to_owned()));
            rest
        } else {
            tokens.extend((first > ' ').then_some(Token::Mark(first)));
            &text[1..]
        };
    }
    tokens
}

fn unquote(text: &str, quote: char, has_escapes: bool) -> (String, &str) {
    let (mut rest, mut content) = (text.chars(), String::new());
    while let Some(next) = rest.next() {
        match next {
            '\\' if has_escapes => content.extend(rest.next().map(|escaped| match escaped {
                '0' => '\0',
                'n' => '\n',
                'r' => '\r',
                other => other,
            })),
            _ if next != quote => content.push(next),
            _ if rest.as_str().starts_with(quote) => content.extend(rest.next()),
            _ => break,
        }
    }
    (content, rest.as_str())
}
