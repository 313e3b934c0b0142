//! A node with every mechanism on a SASL_SSL listener and client certificates on an SSL listener,
//! and the client properties for each way to log in. Only the user `ada` has any permission.

use crate::node::{Brokers, Node, fresh_folder, member};
use crate::program::Program;
use anyhow::{Result, anyhow};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use std::fs;
use testkit::Kdc;
use testkit::address::free_port;
use tls::Authority;

const VALID: std::ops::Range<i64> = 0..4_000_000_000;
const AES: &str = "aes256-cts-hmac-sha1-96";
const PASSWORD: &str = "secret";
const MODULES: &str = "org.apache.kafka.common.security";

/// The way to log in that is not a SASL mechanism.
pub const MUTUAL_TLS: &str = "mTLS";

pub struct SecuredNode {
    pub node: Node,
    certificate_address: String,
    dir: String,
    token: String,
    kdc: Kdc,
}

impl SecuredNode {
    pub fn start(brokers: &Brokers) -> Result<SecuredNode> {
        let home = fresh_folder()?;
        let member = member(1, home.clone())?;
        let ports = [member.address.port(), free_port()?, member.peer.port()];
        let dir = home.display().to_string();
        let authority = Authority::new("ca", VALID);
        fs::write(home.join("ca.pem"), authority.certificate())?;
        for name in ["node", "ada"] {
            let issued = authority.issue(name, &["localhost", "127.0.0.1"], VALID);
            fs::write(home.join(format!("{name}.pem")), issued.key + &issued.certificate)?;
        }
        let (key_set, token) = signed_token().map_err(|_| anyhow!("cannot sign a token"))?;
        fs::write(home.join("keys.json"), key_set.to_string())?;
        fs::write(home.join("token"), &token)?;
        let kdc = Kdc::start(&home, ([127, 0, 0, 1], free_port()?).into())?;
        kdc.add("kafka/localhost", AES, &format!("{dir}/node.keytab"))?;
        kdc.add("ada", AES, &format!("{dir}/ada.keytab"))?;
        kdc.log_in("ada", &format!("{dir}/ada.keytab"))?;
        let settings = node_properties(&dir, &ports);
        let mut node = brokers.start_with(brokers.kind, member, &settings)?;
        node.bootstrap = format!("localhost:{}", ports[0]);
        Ok(SecuredNode {
            node,
            certificate_address: format!("localhost:{}", ports[1]),
            dir,
            token,
            kdc,
        })
    }

    pub fn address(&self, method: &str) -> &str {
        if method == MUTUAL_TLS { &self.certificate_address } else { &self.node.bootstrap }
    }

    /// The properties of the Java client.
    pub fn java(&self, method: &str) -> Value {
        let dir = &self.dir;
        let login = format!("required username=\"ada\" password=\"{PASSWORD}\";");
        let mut properties = match method {
            MUTUAL_TLS => {
                json!({"ssl.keystore.type": "PEM", "ssl.keystore.location": format!("{dir}/ada.pem")})
            }
            "PLAIN" => {
                json!({"sasl.jaas.config": format!("{MODULES}.plain.PlainLoginModule {login}")})
            }
            "OAUTHBEARER" => json!({
                "sasl.jaas.config": format!("{MODULES}.oauthbearer.OAuthBearerLoginModule required;"),
                "sasl.login.callback.handler.class": format!("{MODULES}.oauthbearer.OAuthBearerLoginCallbackHandler"),
                "sasl.oauthbearer.token.endpoint.url": format!("file:{dir}/token"),
            }),
            "GSSAPI" => json!({"sasl.jaas.config": kerberos_module(dir, "ada", "ada")}),
            _ => json!({"sasl.jaas.config": format!("{MODULES}.scram.ScramLoginModule {login}")}),
        };
        properties["ssl.truststore.type"] = json!("PEM");
        properties["ssl.truststore.location"] = json!(format!("{dir}/ca.pem"));
        with_protocol(properties, method)
    }

    /// The properties of librdkafka, which the programs of the other libraries translate.
    pub fn librdkafka(&self, method: &str) -> Value {
        let own = format!("{}/ada.pem", self.dir);
        let mut properties = match method {
            MUTUAL_TLS => json!({"ssl.certificate.location": own, "ssl.key.location": own}),
            "OAUTHBEARER" => json!({"sasl.oauthbearer.config": self.token}),
            "GSSAPI" => {
                json!({"sasl.kerberos.min.time.before.relogin": "0", "sasl.kerberos.kinit.cmd": "true"})
            }
            _ => json!({"sasl.username": "ada", "sasl.password": PASSWORD}),
        };
        properties["ssl.ca.location"] = json!(format!("{}/ca.pem", self.dir));
        with_protocol(properties, method)
    }

    /// `program` with these properties, and with the environment that Kerberos and OAuth need.
    pub fn configure(&self, program: &Program, properties: &Value) -> Program {
        let dir = &self.dir;
        let mut words = vec![
            "env".to_owned(),
            format!("CLIENT_PROPERTIES={properties}"),
            format!(
                "JAVA_TOOL_OPTIONS=-Djava.security.krb5.conf={dir}/krb5.conf \
                 -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{dir}/token"
            ),
        ];
        words.extend(
            self.kdc.environment().map(|(name, file)| format!("{name}={}", file.display())),
        );
        Program { words: words.into_iter().map(Into::into).chain(program.words.clone()).collect() }
    }
}

fn with_protocol(mut properties: Value, method: &str) -> Value {
    properties["security.protocol"] = json!(if method == MUTUAL_TLS { "SSL" } else { "SASL_SSL" });
    if method != MUTUAL_TLS {
        properties["sasl.mechanism"] = json!(method);
        properties["sasl.kerberos.service.name"] = json!("kafka");
    }
    properties
}

fn kerberos_module(dir: &str, keytab: &str, principal: &str) -> String {
    format!(
        "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
         keyTab=\"{dir}/{keytab}.keytab\" principal=\"{principal}@TEST\";"
    )
}

fn node_properties(dir: &str, ports: &[u16]) -> String {
    let (sasl, ssl, controller) = (ports[0], ports[1], ports[2]);
    format!(
        "listeners=SASL_SSL://127.0.0.1:{sasl},SSL://127.0.0.1:{ssl},CONTROLLER://127.0.0.1:{controller}\n\
         advertised.listeners=SASL_SSL://localhost:{sasl},SSL://localhost:{ssl}\n\
         listener.security.protocol.map=CONTROLLER:SSL,SSL:SSL,SASL_SSL:SASL_SSL\n\
         inter.broker.listener.name=SSL\n\
         ssl.keystore.type=PEM\nssl.keystore.location={dir}/node.pem\n\
         ssl.truststore.type=PEM\nssl.truststore.location={dir}/ca.pem\n\
         ssl.client.auth=required\nssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/\n\
         sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER,GSSAPI\n\
         listener.name.sasl_ssl.plain.sasl.jaas.config={MODULES}.plain.PlainLoginModule required \
         user_ada=\"{PASSWORD}\";\n\
         listener.name.sasl_ssl.gssapi.sasl.jaas.config={}\n\
         sasl.oauthbearer.jwks.endpoint.url=file:{dir}/keys.json\n\
         sasl.oauthbearer.expected.issuer=idp\nsasl.oauthbearer.expected.audience=kafka\n\
         millrace.bootstrap.scram.users=SCRAM-SHA-512=[name=ada,password={PASSWORD}];\
         SCRAM-SHA-256=[name=ada,password={PASSWORD}]\n\
         delegation.token.secret.key=token-secret\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ada\n",
        kerberos_module(dir, "node", "kafka/localhost")
    )
}

/// A key set, and a token for `ada` that its key has signed.
fn signed_token() -> Result<(Value, String), ring::error::Unspecified> {
    let random = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(&ES256, &random)?;
    let key = EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &random)?;
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let public = json!({"kty": "EC", "crv": "P-256", "kid": "1", "x": BASE64.encode(x), "y": BASE64.encode(y)});
    let claims =
        json!({"sub": "ada", "iss": "idp", "aud": "kafka", "iat": VALID.start, "exp": VALID.end});
    let signed = [json!({"alg": "ES256", "kid": "1"}), claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".");
    let signature = BASE64.encode(key.sign(&random, signed.as_bytes())?);
    Ok((json!({"keys": [public]}), format!("{signed}.{signature}")))
}
