//! Config providers: `${env:NAME}`, `${file:/path:key}` and `${directory:/path:file}` (KIP-297,
//! KIP-421, KIP-887), with their `allowlist.pattern` and `allowed.paths` parameters (KIP-993).
//!
//! Unlike Kafka, the three built-in names work without a declaration, and a placeholder that cannot
//! be resolved is an error instead of literal text. No error contains a resolved value.

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};

use regex_automata::dfa::regex::Regex;
use thiserror::Error;

use crate::error::ConfigError;
use crate::properties::{decode_properties, parse_properties};

const DECLARED: &str = "config.providers";
/// Keys in whose values `${name}` refers to a group of a regular expression.
const RULE_KEYS: [&str; 2] =
    ["ssl.principal.mapping.rules", "sasl.kerberos.principal.to.local.rules"];
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The process environment and the file system, which this crate does not access itself.
pub trait ProviderSource {
    fn variable(&self, name: &str) -> Option<String>;
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
}

/// A source without variables or files.
pub(crate) struct EmptySource;

impl ProviderSource for EmptySource {
    fn variable(&self, _: &str) -> Option<String> {
        None
    }

    fn read(&self, _: &Path) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::NotFound.into())
    }
}

/// Why a placeholder has no value.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PlaceholderError {
    #[error("there is no config provider {alias}; the providers are env, file and directory")]
    UnknownProvider { alias: String },
    #[error("the environment variable {name} is not set")]
    NoVariable { name: String },
    #[error("cannot read {}: {reason}", path.display())]
    Unreadable { path: PathBuf, reason: String },
    #[error("{} has no key {key}", path.display())]
    NoKey { path: PathBuf, key: String },
    #[error("a path is missing; the form is ${{{alias}:/path:{key}}}")]
    NoPath { alias: String, key: String },
    #[error("{DECLARED}.{alias}.param.{parameter} does not allow {target}")]
    NotAllowed { alias: String, parameter: &'static str, target: String },
    #[error("${{{name}}} names no config provider; write ${{env:{name}}} instead")]
    NoProvider { name: String },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Env,
    File,
    Directory,
}

impl Kind {
    /// With the alias that needs no declaration, and Kafka's class.
    const ALL: [(Kind, &str, &str); 3] = [
        (Kind::Env, "env", "EnvVarConfigProvider"),
        (Kind::File, "file", "FileConfigProvider"),
        (Kind::Directory, "directory", "DirectoryConfigProvider"),
    ];

    fn parameter(self) -> &'static str {
        match self {
            Kind::Env => "allowlist.pattern",
            Kind::File | Kind::Directory => "allowed.paths",
        }
    }
}

struct Provider {
    kind: Kind,
    allowed_names: Option<Regex>,
    /// Empty allows every path.
    allowed_paths: Vec<PathBuf>,
}

/// The providers of one file, by alias.
pub(crate) struct Providers<'a> {
    by_alias: BTreeMap<String, Provider>,
    source: &'a dyn ProviderSource,
}

impl<'a> Providers<'a> {
    /// Reads the `config.providers` keys of a file.
    pub fn declared_in(
        file: &BTreeMap<String, String>,
        source: &'a dyn ProviderSource,
    ) -> Result<Providers<'a>, ConfigError> {
        let declared = file.get(DECLARED).into_iter().flat_map(|list| list.split(','));
        let mut aliases: Vec<&str> = declared.map(str::trim).collect();
        aliases.extend(Kind::ALL.map(|(_, alias, _)| alias));
        let mut by_alias = BTreeMap::new();
        for alias in aliases {
            if let Some(kind) = kind_of(file, alias)? {
                by_alias.insert(alias.to_owned(), Provider::new(file, alias, kind)?);
            }
        }
        Ok(Providers { by_alias, source })
    }

    /// Whether `name` is the class or the parameter of a provider in use.
    pub fn uses_key(&self, name: &str) -> bool {
        self.by_alias.iter().any(|(alias, provider)| {
            name == class_key(alias) || name == parameter_key(alias, provider.kind)
        })
    }

    /// Replaces every placeholder in the value of `key`. Resolved values are not searched again.
    pub fn resolve(&self, key: &str, text: &str) -> Result<String, PlaceholderError> {
        let (mut resolved, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once("${")
            && let Some((placeholder, after)) = after.split_once('}')
        {
            resolved.push_str(before);
            if RULE_KEYS.contains(&key) && !placeholder.contains(':') {
                resolved.extend(["${", placeholder, "}"]);
            } else {
                resolved.push_str(&self.look_up(placeholder)?);
            }
            rest = after;
        }
        Ok(resolved + rest)
    }

    /// `alias:key` or `alias:path:key`.
    fn look_up(&self, placeholder: &str) -> Result<String, PlaceholderError> {
        let Some((alias, rest)) = placeholder.split_once(':') else {
            return Err(PlaceholderError::NoProvider { name: placeholder.to_owned() });
        };
        let (path, key) = rest.split_once(':').unwrap_or(("", rest));
        let alias = alias.to_owned();
        let Some(provider) = self.by_alias.get(&alias) else {
            return Err(PlaceholderError::UnknownProvider { alias });
        };
        let parameter = provider.kind.parameter();
        let path = match provider.kind {
            Kind::Env if provider.allowed_names.as_ref().is_some_and(|r| !r.is_match(rest)) => {
                let target = rest.to_owned();
                return Err(PlaceholderError::NotAllowed { alias, parameter, target });
            }
            Kind::Env => {
                let missing = || PlaceholderError::NoVariable { name: rest.to_owned() };
                return self.source.variable(rest).ok_or_else(missing);
            }
            _ if path.is_empty() => {
                return Err(PlaceholderError::NoPath { alias, key: key.to_owned() });
            }
            Kind::File => PathBuf::from(path),
            Kind::Directory => Path::new(path).join(key),
        };
        if !provider.allows(&path) {
            let target = path.display().to_string();
            return Err(PlaceholderError::NotAllowed { alias, parameter, target });
        }
        self.read(provider.kind, path, key)
    }

    fn read(&self, kind: Kind, path: PathBuf, key: &str) -> Result<String, PlaceholderError> {
        let unreadable = |reason| PlaceholderError::Unreadable { path: path.clone(), reason };
        let bytes = self.source.read(&path).map_err(|error| unreadable(error.to_string()))?;
        let text = decode_properties(&bytes);
        if kind == Kind::Directory {
            return Ok(text.trim_end_matches(['\r', '\n']).to_owned());
        }
        let properties = parse_properties(&text).map_err(|error| unreadable(error.to_string()))?;
        let last = properties.into_iter().rfind(|property| property.key == key);
        let missing = || PlaceholderError::NoKey { path: path.clone(), key: key.to_owned() };
        last.map(|property| property.value).ok_or_else(missing)
    }
}

impl Provider {
    fn new(
        file: &BTreeMap<String, String>,
        alias: &str,
        kind: Kind,
    ) -> Result<Provider, ConfigError> {
        let mut provider = Provider { kind, allowed_names: None, allowed_paths: Vec::new() };
        let name = parameter_key(alias, kind);
        let Some(value) = file.get(&name).filter(|value| !value.is_empty()) else {
            return Ok(provider);
        };
        let rejected = |reason: &str| ConfigError::Rejected {
            name: name.clone(),
            value: value.clone(),
            reason: reason.to_owned(),
        };
        if kind == Kind::Env {
            let pattern = Regex::new(&format!("^(?:{value})$"));
            let unsupported = |_| rejected("this is not a supported regular expression");
            provider.allowed_names = Some(pattern.map_err(unsupported)?);
            return Ok(provider);
        }
        let paths = value.split(',').map(|path| normalize(Path::new(path.trim())));
        provider.allowed_paths = paths.collect();
        match provider.allowed_paths.iter().all(|path| path.is_absolute()) {
            true => Ok(provider),
            false => Err(rejected("every path must be absolute")),
        }
    }

    fn allows(&self, path: &Path) -> bool {
        let path = normalize(path);
        self.allowed_paths.is_empty() || self.allowed_paths.iter().any(|dir| path.starts_with(dir))
    }
}

/// The provider that an alias stands for; none if it is neither built in nor has a class.
fn kind_of(file: &BTreeMap<String, String>, alias: &str) -> Result<Option<Kind>, ConfigError> {
    let name = class_key(alias);
    let Some(class) = file.get(&name) else {
        return Ok(Kind::ALL.iter().find(|(_, name, _)| *name == alias).map(|(kind, ..)| *kind));
    };
    let similar = Kind::ALL.iter().find(|(.., known)| class.ends_with(known));
    let advice = match similar {
        Some((kind, _, known)) if *class == format!("{PACKAGE}{known}") => return Ok(Some(*kind)),
        Some((.., known)) => format!("set `{name}={PACKAGE}{known}`"),
        None => format!("remove `{name}` and pass its values through one of those"),
    };
    let reason = format!("only Kafka's env, file and directory providers are supported; {advice}");
    Err(ConfigError::Rejected { name, value: class.clone(), reason })
}

fn class_key(alias: &str) -> String {
    format!("{DECLARED}.{alias}.class")
}

fn parameter_key(alias: &str, kind: Kind) -> String {
    format!("{DECLARED}.{alias}.param.{}", kind.parameter())
}

/// Removes `..` components, so that they cannot lead out of an allowed path.
fn normalize(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => drop(normalized.pop()),
            other => normalized.push(other),
        }
    }
    normalized
}
