//! Writes values into properties files and shell commands so that they stay text.

use std::path::Path;

/// Keys and their values, in the order of their file.
pub type Settings = Vec<(String, String)>;

pub fn settings(pairs: &[(&str, &str)]) -> Settings {
    pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// The lines of a properties file. They are ASCII only, which Java's tools read the same way.
pub fn properties_text(settings: &[(String, String)]) -> String {
    let line = |(key, value): &(String, String)| {
        format!("{}={}\n", escape(key, " =:#!"), escape(value, ""))
    };
    settings.iter().map(line).collect()
}

fn escape(text: &str, special: &str) -> String {
    let unit = |unit: u16| match u8::try_from(unit).map(char::from) {
        Ok(c) if c == '\\' || special.contains(c) => format!("\\{c}"),
        Ok(c @ ' '..='~') => c.to_string(),
        Ok('\n') => "\\n".to_owned(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(unit).collect()
}

/// The path as one word of a shell command, quoted if necessary.
pub fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    match text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_in_a_printed_command_is_one_shell_word() {
        assert_eq!(shell_word(Path::new("/data/client.properties")), "/data/client.properties");
        assert_eq!(shell_word(Path::new("/dev dir/$x")), "'/dev dir/$x'");
        assert_eq!(shell_word(Path::new("/ada's")), r"'/ada'\''s'");
    }
}
