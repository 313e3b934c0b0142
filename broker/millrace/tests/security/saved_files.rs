//! Files with passwords, keys and tokens, as editors save them.

use serde_json::json;

use super::oauth::{key_set, token};
use super::site::{Site, millrace, stdout};

#[test]
fn a_byte_order_mark_and_carriage_returns_are_not_part_of_a_login() {
    let site = Site::new();
    let save = |name: &str, text: &str| site.write(name, &format!("\u{feff}{text}\r"));
    let jaas = "// Users.\rKafkaServer {\rPlainLoginModule required user_ada=\"a\";\r};";
    let (node, _log) = site.start(
        "SASL_PLAINTEXT",
        &[
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,OAUTHBEARER",
            &format!("millrace.jaas.file={}", save("jaas.conf", jaas)),
            &format!("sasl.oauthbearer.jwks.endpoint.url=file:{}", save("keys", &key_set(1))),
        ],
    );
    let run = |line: &str, input: &str| {
        let words = format!("{line} -b {}", node.address);
        stdout(millrace(&words.split(' ').collect::<Vec<_>>(), input))
    };
    let set = "user set bob --sasl-mechanism PLAIN --sasl-user ada --sasl-password a";
    for (password, file) in [("b", "\u{feff}b\r\n"), ("c", "c\r"), ("d", "\nd\n\n")] {
        run(set, file);
        assert!(
            run(&format!("user list --sasl-user bob --sasl-password {password}"), "")
                .contains("bob")
        );
    }

    let signed = token(1, "EdDSA", json!({"sub": "ada", "exp": 4_000_000_000_u64}));
    let path = save("token", &signed);
    let properties = format!(
        "security.protocol=SASL_PLAINTEXT\rsasl.mechanism=OAUTHBEARER\r\
         sasl.oauthbearer.token.endpoint.url=file:{path}"
    );
    let file = save("client.properties", &properties);
    assert!(run(&format!("user list --command-config {file}"), "").contains("bob"));
}
