//! Java's named character classes, as the contents of a class of the `regex` crate.

/// The class of `\d` and the like. `is_unicode` is the flag `U`.
pub(super) fn shorthand(letter: char, is_unicode: bool) -> Option<&'static str> {
    Some(match (letter, is_unicode) {
        ('d', false) => "0-9",
        ('w', false) => "[:word:]",
        ('s', false) => "[:space:]",
        ('d', true) => r"\d",
        ('w', true) => r"\w",
        ('s', true) => r"\s",
        ('h', _) => r"\t\p{Zs}\x{180E}",
        ('v', _) => r"\n-\r\x{85}\x{2028}\x{2029}",
        _ => return None,
    })
}

/// The class of `\p{name}`. POSIX's classes are ASCII, unless they have the prefix `Is` or the flag `U`.
pub(super) fn property(name: &str, is_unicode: bool, ignores_case: bool) -> String {
    let (bare, is_unicode) = name.strip_prefix("Is").map_or((name, is_unicode), |bare| (bare, true));
    let (ascii, unicode) = match bare {
        "Lower" | "Upper" if ignores_case => ("[:alpha:]", r"\p{Cased}"),
        "Lowercase" | "Uppercase" if ignores_case => return r"\p{Cased}".to_owned(),
        "Ll" | "Lu" | "Lt" if ignores_case => return r"\p{LC}".to_owned(),
        "Lower" => ("[:lower:]", r"\p{Lowercase}"),
        "Upper" => ("[:upper:]", r"\p{Uppercase}"),
        "Alpha" => ("[:alpha:]", r"\p{Alphabetic}"),
        "Digit" => ("[:digit:]", r"\d"),
        "Alnum" => ("[:alnum:]", r"\p{Alphabetic}\d"),
        "Punct" => ("[:punct:]", r"\pP"),
        "Graph" => ("[:graph:]", r"[^\s\p{Cc}\p{Cn}]"),
        "Print" => ("[:print:]", r"[^\s\p{Cc}\p{Cn}]\p{Zs}"),
        "Blank" => ("[:blank:]", r"\t\p{Zs}"),
        "Cntrl" => ("[:cntrl:]", r"\p{Cc}"),
        "XDigit" | "Hex_Digit" => ("[:xdigit:]", r"\d\p{Hex_Digit}"),
        "Space" => ("[:space:]", r"\s"),
        _ => return format!(r"\p{{{name}}}"),
    };
    if is_unicode { unicode } else { ascii }.to_owned()
}
