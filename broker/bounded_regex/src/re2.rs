//! Translates RE2 syntax, as RE2/J parses it, to the syntax of `regex-syntax`.
//!
//! The two differ in escapes, flags, braces and character classes. The translation escapes every
//! literal, so no character gains a meaning that it lacks in RE2. Unbalanced parentheses, reversed
//! ranges and operators without an operand are left for `regex-syntax` to reject.

use std::collections::BTreeSet;

use regex_syntax::ast::ClassAsciiKind;

const REPEAT_COUNT_MAX: u32 = 1000;
/// RE2 defines these escapes for ASCII only, also in a pattern that matches code points.
const ASCII_CLASSES: [(&str, &str); 6] = [
    (r"\d", "[0-9]"),
    (r"\D", "[^0-9]"),
    (r"\s", r"[\t\n\f\r ]"),
    (r"\S", r"[^\t\n\f\r ]"),
    (r"\w", "[0-9A-Za-z_]"),
    (r"\W", "[^0-9A-Za-z_]"),
];
const ASCII_BOUNDARIES: [(&str, &str); 2] = [(r"\b", r"(?-u:\b)"), (r"\B", r"(?-u:\B)")];
const INVALID_ESCAPE: &str = "invalid escape sequence";

/// The error is the reason why RE2 rejects the pattern.
type Parsed<T> = Result<T, &'static str>;

pub(crate) fn translate(pattern: &str) -> Parsed<String> {
    let mut translator = Translator {
        rest: pattern,
        output: String::new(),
        group_names: BTreeSet::new(),
        last_class_name_end: pattern.rfind(":]").map(|at| pattern.len() - at),
    };
    let mut follows_repetition = false;
    while !translator.rest.is_empty() {
        let is_repetition = translator.repetition()?;
        if !is_repetition {
            translator.item()?;
        } else if follows_repetition {
            // Perl would read `a++` as possessive.
            return Err("a repetition operator follows another");
        }
        follows_repetition = is_repetition;
    }
    Ok(translator.output)
}

struct Translator<'a> {
    rest: &'a str,
    output: String,
    group_names: BTreeSet<&'a str>,
    /// The distance of the last `:]` from the end. Saves a search for each `[:` after it.
    last_class_name_end: Option<usize>,
}

impl<'a> Translator<'a> {
    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn copy(&mut self, prefix: &str) -> bool {
        let is_found = self.skip(prefix);
        if is_found {
            self.output += prefix;
        }
        is_found
    }

    /// Translates the first of these tokens that is next.
    fn replace(&mut self, replacements: &[(&str, &str)]) -> bool {
        let found = replacements.iter().find(|(token, _)| self.skip(token));
        self.output.extend(found.map(|(_, replacement)| *replacement));
        found.is_some()
    }

    fn take(&mut self, bytes: usize) -> Option<&'a str> {
        let (taken, rest) = self.rest.split_at_checked(bytes)?;
        self.rest = rest;
        Some(taken)
    }

    fn take_char(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.take(next.len_utf8()).map(|_| next)
    }

    /// Also consumes `end`.
    fn take_until(&mut self, end: &str) -> Option<&'a str> {
        let (taken, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(taken)
    }

    /// Translates a repetition operator if one is next. Any other `{` is a literal.
    fn repetition(&mut self) -> Parsed<bool> {
        if let Some((count, bytes)) = counted_repetition(self.rest) {
            if count > REPEAT_COUNT_MAX {
                return Err("a repeat count exceeds 1000");
            }
            let operator = self.take(bytes);
            self.output.extend(operator);
        } else if !["*", "+", "?"].iter().any(|operator| self.copy(operator)) {
            return Ok(false);
        }
        self.copy("?");
        Ok(true)
    }

    fn item(&mut self) -> Parsed<()> {
        const UNCHANGED: [&str; 8] = ["(", ")", "|", "^", "$", ".", r"\A", r"\z"];
        if self.skip("(?P<") || self.skip("(?<") {
            self.named_group()
        } else if self.skip("(?") {
            self.flags()
        } else if self.copy("[") {
            self.class()
        } else if self.skip(r"\Q") {
            let quoted = self.take_until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
            regex_syntax::escape_into(quoted, &mut self.output);
            Ok(())
        } else if UNCHANGED.iter().any(|token| self.copy(token))
            || self.replace(&ASCII_BOUNDARIES)
            || self.class_escape()?
        {
            Ok(())
        } else {
            self.literal()
        }
    }

    fn named_group(&mut self) -> Parsed<()> {
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let name = self.take_until(">").filter(|it| !it.is_empty() && it.chars().all(is_word));
        if !self.group_names.insert(name.ok_or("invalid group name or unsupported look-behind")?) {
            return Err("duplicate group name");
        }
        self.output += "(?:";
        Ok(())
    }

    /// RE2 allows a flag to repeat, and the list of flags to be empty.
    fn flags(&mut self) -> Parsed<()> {
        const FLAGS: &str = "imsU";
        const INVALID: &str = "unsupported flag or look-ahead";
        let flags = self.rest.find([':', ')']).and_then(|end| self.take(end)).ok_or(INVALID)?;
        let (set, cleared) = flags.split_once('-').unwrap_or((flags, ""));
        if flags.ends_with('-') || !set.chars().chain(cleared.chars()).all(|c| FLAGS.contains(c)) {
            return Err(INVALID);
        }
        let is_set = |flag: &char| set.contains(*flag) && !cleared.contains(*flag);
        let mut unique: String = FLAGS.chars().filter(is_set).collect();
        if !cleared.is_empty() {
            unique.push('-');
            unique.extend(FLAGS.chars().filter(|flag| cleared.contains(*flag)));
        }
        if self.skip(":") {
            self.output.extend(["(?", &unique, ":"]);
        } else if self.skip(")") && !unique.is_empty() {
            self.output.extend(["(?", &unique, ")"]);
        }
        Ok(())
    }

    /// Classes do not nest and have no set operators. `-` forms a range only between literals.
    fn class(&mut self) -> Parsed<()> {
        self.copy("^");
        loop {
            if !self.named_class()? && !self.class_escape()? {
                self.literal()?;
                if !self.rest.starts_with("-]") && self.copy("-") {
                    self.literal()?;
                }
            }
            if self.copy("]") {
                return Ok(());
            }
        }
    }

    /// Translates a class such as `[:alpha:]` if one is next.
    fn named_class(&mut self) -> Parsed<bool> {
        let is_closed = self.last_class_name_end.is_some_and(|end| end < self.rest.len());
        if !is_closed || !self.copy("[:") {
            return Ok(false);
        }
        self.copy("^");
        let name = self.take_until(":]").filter(|name| ClassAsciiKind::from_name(name).is_some());
        self.output.extend([name.ok_or("unknown character class")?, ":]"]);
        Ok(true)
    }

    /// Translates a class such as `\d` or `\p{Greek}` if one is next.
    fn class_escape(&mut self) -> Parsed<bool> {
        let is_negated = self.skip(r"\P");
        if !is_negated && !self.skip(r"\p") {
            return Ok(self.replace(&ASCII_CLASSES));
        }
        let name = if self.skip("{") { self.take_until("}") } else { self.take(1) };
        let name = name.ok_or(INVALID_ESCAPE)?;
        let (name, is_negated) =
            name.strip_prefix('^').map_or((name, is_negated), |name| (name, !is_negated));
        self.output.extend([if is_negated { r"\P{" } else { r"\p{" }, name, "}"]);
        Ok(true)
    }

    fn literal(&mut self) -> Parsed<()> {
        let literal = match self.take_char().ok_or("unclosed character class")? {
            '\\' => self.escaped_char().ok_or(INVALID_ESCAPE)?,
            other => other,
        };
        regex_syntax::escape_into(literal.encode_utf8(&mut [0; 4]), &mut self.output);
        Ok(())
    }

    fn escaped_char(&mut self) -> Option<char> {
        let code = |digits: &str, radix| {
            let digits = Some(digits).filter(|digits| !digits.starts_with('+'))?;
            char::from_u32(u32::from_str_radix(digits, radix).ok()?)
        };
        let octal_digits = self.rest.chars().take(3).take_while(|c| c.is_digit(8)).count();
        // A single digit other than 0 would be a backreference.
        if octal_digits > 1 || self.rest.starts_with('0') {
            return code(self.take(octal_digits)?, 8);
        }
        match self.take_char()? {
            'x' => code(if self.skip("{") { self.take_until("}") } else { self.take(2) }?, 16),
            'a' => Some('\x07'),
            'f' => Some('\x0c'),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'v' => Some('\x0b'),
            other => Some(other).filter(|other| !other.is_ascii_alphanumeric()),
        }
    }
}

/// The larger count and the length of a leading `{n}`, `{n,}` or `{n,m}`.
fn counted_repetition(text: &str) -> Option<(u32, usize)> {
    let inner = text.strip_prefix('{')?;
    let end = inner.find(|c: char| !c.is_ascii_digit() && c != ',')?;
    let (counts, after) = inner.split_at(end);
    let count = |digits: &str| {
        let is_number = digits == "0" || !(digits.is_empty() || digits.starts_with('0'));
        (is_number && !digits.contains(',')).then(|| digits.parse().unwrap_or(u32::MAX))
    };
    let larger = match counts.split_once(',') {
        None => count(counts)?,
        Some((min, "")) => count(min)?,
        Some((min, max)) => count(min)?.max(count(max)?),
    };
    after.starts_with('}').then_some((larger, end + 2))
}
