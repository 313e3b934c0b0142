//! `sasl.kerberos.principal.to.local.rules`: `DEFAULT` and
//! `RULE:[count:format](pattern)s/from/to/[g][/L|/U]`, first match wins.
//!
//! Source: Kafka's `KerberosShortNamer`.

use regex_lite::Regex;
use sasl::gssapi::Principal;

use super::pattern::{
    change_case, compile, compile_whole, expand, number_groups, parse_list, replace,
};

const SYNTAX: &str = concat!(
    r"DEFAULT|RULE:\[(?<count>\d):(?<format>[^\]]*)\](?:\((?<filter>[^)]*)\))?",
    r"(?:s/(?<from>[^/]*)/(?<to>[^/]*)/(?<all>g?))?/?(?<case>[LU]?)"
);

/// Maps a Kerberos principal to a name.
pub struct KerberosRules {
    /// `None` is the `DEFAULT` rule: the first component of a principal of `realm`.
    rules: Vec<Option<Rule>>,
    realm: String,
}

struct Rule {
    count: usize,
    format: String,
    filter: Option<Regex>,
    /// The pattern, its replacement, and how many matches are replaced (0: all).
    substitution: Option<(Regex, String, usize)>,
    case: String,
}

impl KerberosRules {
    pub fn parse(text: &str, default_realm: &str) -> Result<KerberosRules, String> {
        let mut rules = Vec::new();
        for rule in parse_list(text, SYNTAX)? {
            let part = |name| rule.name(name).map(|found| found.as_str());
            let substitution = match part("from").map(compile).transpose()? {
                Some(from) => {
                    let to = number_groups(&from, &rule["to"])?;
                    Some((from, to, usize::from(rule["all"].is_empty())))
                }
                None => None,
            };
            let filter = part("filter").map(compile_whole).transpose()?;
            rules.push(part("count").and_then(|count| count.parse().ok()).map(|count| Rule {
                count,
                format: rule["format"].to_owned(),
                filter,
                substitution,
                case: rule["case"].to_owned(),
            }));
        }
        Ok(KerberosRules { rules, realm: default_realm.to_owned() })
    }

    /// The name for `principal`. `None` if no rule matches, or if the result has a `/` or an `@`.
    pub fn apply(&self, principal: &Principal) -> Option<String> {
        let name = self.rules.iter().find_map(|rule| match rule {
            None => principal.parts.first().filter(|_| principal.realm == self.realm).cloned(),
            Some(rule) => rule.apply(principal),
        });
        name.filter(|name| !name.is_empty() && !name.contains(['/', '@']))
    }
}

impl Rule {
    fn apply(&self, Principal { parts, realm }: &Principal) -> Option<String> {
        if parts.len() != self.count {
            return None;
        }
        let part = |number: usize| number.checked_sub(1).map_or(realm, |at| &parts[at]).as_str();
        let mut name = expand(&self.format, parts.len() + 1, part);
        if self.filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
            return None;
        }
        if let Some((from, to, limit)) = &self.substitution {
            name = replace(from, &name, *limit, to);
        }
        Some(change_case(name, &self.case))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_rule_names_the_principal() {
        let text = r"RULE:[1:$1@$0](.*@OTHER)s/@.*///L,RULE:[2:$1.$2](app\..*)s/\./-/g,RULE:[1:$1@$0](x@.*),DEFAULT";
        let rules = KerberosRules::parse(text, "HOME").unwrap();
        for (name, realm, expected) in [
            ("Ada", "OTHER", Some("ada")),
            ("app/a.b", "ANY", Some("app-a-b")),
            ("kafka/host", "HOME", Some("kafka")),
            ("ada", "THIRD", None),
            ("x", "HOME", None),
        ] {
            let parts = name.split('/').map(str::to_owned).collect();
            let principal = Principal { parts, realm: realm.to_owned() };
            assert_eq!(rules.apply(&principal).as_deref(), expected, "{principal}");
        }
        assert!(KerberosRules::parse("RULE:[1]", "HOME").is_err());
    }

    #[test]
    fn a_rule_can_use_unicode_properties_and_named_groups() {
        let text = r"RULE:[1:$1](\p{L}+-x)s/(?<user>\p{L}+)-x/${user}/";
        let principal = Principal { parts: vec!["zoë-x".to_owned()], realm: "HOME".to_owned() };
        let name = KerberosRules::parse(text, "HOME").unwrap().apply(&principal);
        assert_eq!(name.as_deref(), Some("zoë"));
    }
}
