//! `ssl.principal.mapping.rules`: `DEFAULT` and `RULE:pattern/replacement/[LU]`, first match wins.
//!
//! Source: KIP-371.

use regex_lite::Regex;

use super::pattern::{change_case, compile, compile_whole, number_groups, parse_list, replace};

const SYNTAX: &str = r"DEFAULT|RULE:(?<from>(?:[^\\/]|\\.)*)/(?<to>(?:[^\\/]|\\.)*)/(?<case>[LU]?)";

/// Maps a certificate's subject to a name. `None` is the `DEFAULT` rule.
pub struct CertificateRules(Vec<Option<Rule>>);

struct Rule {
    whole: Regex,
    pattern: Regex,
    replacement: String,
    case: String,
}

impl CertificateRules {
    pub fn parse(text: &str) -> Result<CertificateRules, String> {
        let mut rules = Vec::new();
        for rule in parse_list(text, SYNTAX)? {
            rules.push(match rule.name("from") {
                None => None,
                Some(from) => {
                    let pattern = compile(from.as_str())?;
                    Some(Rule {
                        whole: compile_whole(from.as_str())?,
                        replacement: number_groups(&pattern, &rule["to"])?,
                        pattern,
                        case: rule["case"].to_owned(),
                    })
                }
            });
        }
        Ok(CertificateRules(rules))
    }

    /// The name for `subject`, or `None` if no rule matches.
    pub fn apply(&self, subject: &str) -> Option<String> {
        Some(self.first_match(subject)?.unwrap_or_else(|| subject.to_owned()))
    }

    /// Like [`Self::apply`], but `DEFAULT` gives no name.
    pub(crate) fn first_match(&self, subject: &str) -> Option<Option<String>> {
        self.0.iter().find_map(|rule| match rule {
            None => Some(None),
            Some(rule) => rule.whole.is_match(subject).then(|| {
                Some(change_case(replace(&rule.pattern, subject, 0, &rule.replacement), &rule.case))
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_rule_names_the_subject() {
        let rules = CertificateRules::parse(
            r"RULE:^CN=(.*?),OU=Services.*$/$1/, RULE:^CN=([^,]*),OU=(.*?),O=Acme$/$1_at_$2/L,
              RULE:^CN=a\/(\w+)$/$1$2\/$10/U,DEFAULT",
        )
        .unwrap();
        for (subject, name) in [
            ("CN=Billing,OU=Services,O=Acme", "Billing"),
            ("CN=Ada,OU=Ops,O=Acme", "ada_at_ops"),
            ("CN=a/b", "B$2/B0"),
            ("CN=Ada,OU=Ops,O=Acme Two", "CN=Ada,OU=Ops,O=Acme Two"),
        ] {
            assert_eq!(rules.apply(subject).as_deref(), Some(name));
        }
    }

    #[test]
    fn a_pattern_must_match_the_whole_subject() {
        let rules = CertificateRules::parse("RULE:CN=admin/root/").unwrap();
        assert_eq!(rules.apply("CN=admin").as_deref(), Some("root"));
        assert_eq!(rules.apply("CN=admin2"), None);
    }

    #[test]
    fn a_replacement_can_name_a_group_of_its_pattern() {
        let text = r"RULE:^(C)N=(?<user>\p{L}+),.*$/${user}0\${user}$1/L";
        let name = CertificateRules::parse(text).unwrap().apply("CN=Zoë,O=Acme");
        assert_eq!(name.as_deref(), Some("zoë0${user}c"));
        assert!(CertificateRules::parse("RULE:(?<user>.*)/${other}/").is_err());
    }

    #[test]
    fn invalid_rules_are_rejected() {
        for text in
            ["default", "RULE:a/b", "RULE:a/b/X", "RULE:(/b/", "RULE:a)(b/c/", "DEFAULT DEFAULT"]
        {
            assert!(CertificateRules::parse(text).is_err(), "{text}");
        }
    }
}
