//! Rewrites the escapes of Java's regular expressions that `regex_lite` lacks or reads differently.
//!
//! A Unicode engine is not used instead, because in Java `\w`, `\d` and `(?i)` cover only ASCII. A
//! rule that matched more could give a look-alike subject the name of another principal.

use std::str::Chars;

use regex_syntax::hir::{Class, HirKind};

/// The properties that cover only ASCII in Java.
const POSIX: [&str; 13] = [
    "ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct",
    "Space", "Upper", "XDigit",
];

/// Spells out `\p{..}`, `\P{..}` and `\Q..\E` as characters.
pub(super) fn translate(pattern: &str) -> Result<String, String> {
    let (mut chars, mut text, mut depth) = (pattern.chars(), String::new(), 0_usize);
    while let Some(c) = chars.next() {
        if c != '\\' {
            text.push(c);
            match c {
                '[' => {
                    depth += 1;
                    // A `]` that comes first in a class does not end it.
                    let start = ["]", "^]"].into_iter().find(|it| chars.as_str().starts_with(it));
                    text.extend(chars.by_ref().take(start.map_or(0, str::len)));
                }
                ']' => depth = depth.saturating_sub(1),
                _ => {}
            }
            continue;
        }
        match chars.next() {
            Some(kind @ ('p' | 'P')) => {
                let name = property_name(&mut chars).ok_or("a property lacks its name")?;
                let ranges = ranges(name, kind == 'P')
                    .ok_or_else(|| format!("the property {name} is not supported"))?;
                text.push_str(&if depth > 0 { ranges } else { format!("[{ranges}]") });
            }
            Some('Q') => {
                let rest = chars.as_str();
                let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
                text.extend(quoted.chars().map(literal));
                chars = rest.chars();
            }
            Some(bracket @ ('<' | '>')) => text.push(bracket),
            other => text.extend(std::iter::once(c).chain(other)),
        }
    }
    Ok(text)
}

/// Takes `{Name}` or a single letter.
fn property_name<'a>(chars: &mut Chars<'a>) -> Option<&'a str> {
    let text = chars.as_str();
    let (name, rest) = match text.strip_prefix('{') {
        Some(braced) => braced.split_once('}')?,
        None => text.split_at_checked(1)?,
    };
    *chars = rest.chars();
    Some(name)
}

/// The characters of a property, as the inside of a class.
fn ranges(name: &str, is_negated: bool) -> Option<String> {
    let negation = if is_negated { "^" } else { "" };
    let class = match name {
        _ if POSIX.contains(&name) => format!("[:{}:]", name.to_lowercase()),
        "javaLowerCase" => r"\p{Lowercase}".to_owned(),
        "javaUpperCase" => r"\p{Uppercase}".to_owned(),
        "javaLetter" => r"\p{L}".to_owned(),
        "javaDigit" => r"\p{Nd}".to_owned(),
        "javaLetterOrDigit" => r"\p{L}\p{Nd}".to_owned(),
        _ => format!(r"\p{{{name}}}"),
    };
    let parsed = regex_syntax::parse(&format!("[{negation}{class}]")).ok()?;
    match parsed.kind() {
        HirKind::Class(Class::Unicode(class)) => {
            let ranges = class.iter().map(|it| [literal(it.start()), literal(it.end())].join("-"));
            Some(ranges.collect())
        }
        HirKind::Literal(only) => {
            Some(str::from_utf8(&only.0).ok()?.chars().map(literal).collect())
        }
        _ => None,
    }
}

fn literal(c: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(c))
}

#[cfg(test)]
mod tests {
    use crate::rules::pattern::compile_whole;

    #[test]
    fn escapes_match_what_they_match_in_java() {
        for (pattern, matching, other) in [
            (r"\p{L}+", "Zoë李", "a1"),
            (r"\pL\PL", "é1", "éé"),
            (r"[\p{Lu}\d.-]+", "É1.-", "é"),
            (r"[^\p{IsLatin}]", "я", "é"),
            (r"[]\p{Ll}]+\p{Nd}", "]é1", "]É1"),
            (r"\p{Alpha}\P{Lower}", "aé", "éé"),
            (r"\p{javaLowerCase}", "é", "É"),
            (r"\w", "e", "é"),
            (r"(?i)k", "K", "\u{212a}"),
            (r"\Qa.[\E\<\\p", r"a.[<\p", r"ab[<\p"),
        ] {
            let regex = compile_whole(pattern).unwrap();
            assert!(regex.is_match(matching) && !regex.is_match(other), "{pattern}");
        }
        for pattern in [r"\p{Unknown1}", r"\p{L", r"\p", "\\"] {
            assert!(compile_whole(pattern).is_err(), "{pattern}");
        }
    }
}
