//! JAAS values and files.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use sasl::Mechanism;
use sasl::jaas::{parse_file, parse_modules};

#[test]
fn a_file_has_contexts_with_modules_and_comments() {
    let text = r#"// users
        KafkaServer { /* two modules */
          org.apache.kafka.common.security.plain.PlainLoginModule required
            username="admin" user_admin="a;b\"c" user_bo-b = 'x//y';
          com.sun.security.auth.module.Krb5LoginModule Sufficient useKeyTab=true;
        };
        sasl_ssl.KafkaServer {};"#;
    let contexts = parse_file(text).unwrap();
    let [plain, kerberos] = &contexts["KafkaServer"][..] else { panic!("two modules") };
    assert!(plain.is_for(Mechanism::Plain) && kerberos.is_for(Mechanism::Gssapi));
    assert_eq!(plain.users().collect::<Vec<_>>(), [("admin", "a;b\"c"), ("bo-b", "x//y")]);
    assert_eq!(kerberos.option("useKeyTab"), Some("true"));
    assert!(contexts["sasl_ssl.KafkaServer"].is_empty());
}

#[test]
fn a_syntax_error_has_a_line_and_quotes_no_password() {
    for (text, line, expected) in [
        ("", 1, "the class"),
        ("M password=\"secret\";", 1, "required"),
        ("M required\n password=\"secret\"", 2, "`;`"),
        ("M required\n\n password=\"secret;", 3, "closing quote"),
        ("M required password secret;", 1, "`=`"),
    ] {
        let error = parse_modules(text).err().expect(text);
        assert!(error.line == line && error.expected.contains(expected), "{text}: {error}");
        assert!(!error.to_string().contains("secret"));
    }
}

#[test]
fn system_properties_are_expanded_once_and_an_unset_one_is_an_error() {
    let properties = [("a", "1"), ("nested", "${a}"), ("empty", "")];
    let properties: BTreeMap<_, _> =
        properties.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    for (value, expected) in [
        ("x${a}${/}${a}${empty}", Some("x1/1")),
        ("${nested}", Some("${a}")),
        ("${{a}}${a}", Some("${{a}}1")),
        ("${a}$a${a", Some("1$a${a")),
        ("", Some("")),
        ("x${unset}", None),
        ("${empty}", None),
    ] {
        let module = parse_modules(&format!("M required p=\"{value}\";")).unwrap().remove(0);
        let expanded = module.expand(&properties).ok();
        assert_eq!(expanded.as_ref().and_then(|it| it.option("p")), expected, "{value}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn any_quoted_password_is_read_back(password in "[ -~é]*", noise in "[a=;{}\"'/*\\\\ é\n]*") {
        let quoted = password.replace('\\', "\\\\").replace('"', "\\\"");
        let modules = parse_modules(&format!("M required p=\"{quoted}\";")).unwrap();
        prop_assert_eq!(modules[0].option("p"), Some(password.as_str()));
        let _ = parse_file(&format!("A {{ M required {noise}"));
    }
}
