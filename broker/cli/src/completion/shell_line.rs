//! Splits what the user has typed into words, and quotes a name for bash.
//!
//! The shells pass the raw line, because bash's own words are also split at `:` and `=`. Nothing in
//! it is expanded, except a leading `~/`.

/// A command line up to the cursor.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ShellLine {
    pub finished: Vec<String>,
    /// The word at the cursor, without its quotes.
    pub current: String,
    /// The quote that is open at the cursor.
    quote: Option<char>,
}

impl ShellLine {
    pub fn split(text: &str, home: Option<&str>) -> ShellLine {
        let (mut line, mut chars, mut is_in_word) = (ShellLine::default(), text.chars(), false);
        while let Some(c) = chars.next() {
            let rest = chars.as_str();
            match (line.quote, c) {
                (None, ' ' | '\t' | '\n') => {
                    if std::mem::take(&mut is_in_word) {
                        line.finished.push(std::mem::take(&mut line.current));
                    }
                    continue;
                }
                (None, '\\') if rest.starts_with('\n') => {
                    chars.next();
                    continue;
                }
                (None, '\\') => line.current.extend(chars.next()),
                (Some('"'), '\\') if rest.starts_with(['"', '\\', '$', '`']) => {
                    line.current.extend(chars.next());
                }
                (None, '"' | '\'') => line.quote = Some(c),
                (Some(quote), _) if c == quote => line.quote = None,
                (None, '~') if !is_in_word && rest.starts_with('/') => {
                    line.current.push_str(home.unwrap_or("~"));
                }
                _ => line.current.push(c),
            }
            is_in_word = true;
        }
        line
    }

    /// What bash must insert at the cursor for the current word to become `word`. bash inserts it
    /// verbatim, so a name would otherwise be run as shell code.
    pub fn continuation(&self, word: &str) -> Option<String> {
        let rest = word.strip_prefix(&self.current)?;
        if self.quote.is_some() {
            // Readline adds and removes quotes around such characters, which no escape survives.
            return (!rest.contains(['"', '\'', '\\', '$', '`', '!'])).then(|| rest.to_owned());
        }
        let mut escaped = String::new();
        for c in rest.chars() {
            if c.is_ascii() && !c.is_ascii_alphanumeric() && !"._-/,+".contains(c) {
                escaped.push('\\');
            }
            escaped.push(c);
        }
        Some(escaped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> ShellLine {
        ShellLine::split(text, Some("/home/a"))
    }

    #[test]
    fn a_line_is_split_as_a_shell_would_without_expanding_it() {
        let line = split("m  -b a:1 '' ~/f \\\n a\\ b \"$(x)\\\"\" 'g h");
        assert_eq!(line.finished, ["m", "-b", "a:1", "", "/home/a/f", "a b", "$(x)\""]);
        assert_eq!((line.current.as_str(), line.quote), ("g h", Some('\'')));
        assert_eq!(split("m ").current, "");
    }

    #[test]
    fn a_continuation_makes_one_word_of_any_name() {
        let name: String = (' '..='~').chain(['é']).collect();
        let typed = format!("m {}", split("m ").continuation(&name).unwrap());
        assert_eq!(split(&typed).current, name);
        assert_eq!(split("m a").continuation("a;$(b)").unwrap(), r"\;\$\(b\)");
        assert_eq!(split("m 'a").continuation("a b").unwrap(), " b");
        assert_eq!(split("m \"a").continuation("a$(b)"), None);
    }
}
