//! The settings for authorization, credentials, quotas and auditing. All are read at startup.

use std::path::PathBuf;
use std::time::Duration;

use security::{Authorizer, BootstrapUser, Principal};

use crate::broker_values::BrokerValues;
use crate::error::ConfigError;

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// What clients may do, and what is recorded about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessConfig {
    /// `None` allows everything.
    pub authorizer: Option<Authorizer>,
    /// The users to create if the cluster has never had SCRAM credentials.
    pub bootstrap_users: Vec<BootstrapUser>,
    /// `None` disables delegation tokens.
    pub token_secret_key: Option<String>,
    /// Whether OAuth logins get roles from a claim.
    pub has_claimed_roles: bool,
    /// How long after its creation a token can still be valid.
    pub token_lifetime_ms_max: i64,
    /// How long a token is valid after its creation or renewal.
    pub token_renewal_ms: i64,
    /// How often expired tokens are removed.
    pub token_sweep_interval: Duration,
    /// The longest that the request quota throttles one response.
    pub quota_window: Duration,
    /// For how long an idle client can save up its quotas.
    pub quota_burst: Duration,
    /// The same for `controller_mutation_rate`.
    pub mutation_burst: Duration,
    /// The audit log.
    pub audit: AuditConfig,
}

/// Where audit events go, and their bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    /// `None` logs only denials, in the node's log.
    pub path: Option<PathBuf>,
    /// The size at which the file is rotated.
    pub file_bytes: u64,
    /// The number of files, including the current one.
    pub files: u32,
    /// Per kind of event.
    pub events_per_second_max: u64,
}

impl AccessConfig {
    pub(crate) fn resolve(values: &BrokerValues) -> Result<AccessConfig, ConfigError> {
        let text = |name| values.get(name).filter(|text| !text.is_empty());
        let integer = |name| values.integer(name).expect("the key is a number with a default");
        let number = |name| integer(name).unsigned_abs();
        let window = Duration::from_secs(number("quota.window.size.seconds"));
        let mutation_window = Duration::from_secs(number("controller.quota.window.size.seconds"));
        let users = BootstrapUser::parse_list(text(BOOTSTRAP_USERS).unwrap_or_default());
        Ok(AccessConfig {
            authorizer: authorizer(values)?,
            bootstrap_users: users.map_err(|e| rejected(BOOTSTRAP_USERS, "[hidden]", e))?,
            token_secret_key: text("delegation.token.secret.key").map(str::to_owned),
            has_claimed_roles: text("millrace.oauth.groups.claim.name").is_some(),
            token_lifetime_ms_max: integer("delegation.token.max.lifetime.ms"),
            token_renewal_ms: integer("delegation.token.expiry.time.ms"),
            token_sweep_interval: Duration::from_millis(number(
                "delegation.token.expiry.check.interval.ms",
            )),
            quota_window: window,
            // Kafka measures a rate over at least all windows but the current one.
            quota_burst: window.saturating_mul((number("quota.window.num") as u32 - 1).max(1)),
            mutation_burst: mutation_window
                .saturating_mul(number("controller.quota.window.num") as u32),
            audit: AuditConfig {
                path: text("millrace.audit.log.path").map(PathBuf::from),
                file_bytes: number("millrace.audit.log.file.bytes"),
                files: number("millrace.audit.log.files") as u32,
                events_per_second_max: number("millrace.audit.events.per.second"),
            },
        })
    }
}

const BOOTSTRAP_USERS: &str = "millrace.bootstrap.scram.users";

fn authorizer(values: &BrokerValues) -> Result<Option<Authorizer>, ConfigError> {
    match values.get("authorizer.class.name").unwrap_or_default() {
        "" => return Ok(None),
        STANDARD_AUTHORIZER => {}
        class => {
            let reason = format!(
                "Millrace does not load Java classes; to enforce ACLs, set \
                 `authorizer.class.name={STANDARD_AUTHORIZER}`"
            );
            return Err(rejected("authorizer.class.name", class, reason));
        }
    }
    let list = values.get("super.users").unwrap_or_default();
    let names = list.split(';').map(str::trim).filter(|name| !name.is_empty());
    let super_users = names.map(Principal::parse).collect::<Result<_, _>>().map_err(|error| {
        rejected("super.users", list, format!("{error}; write `super.users=User:a;User:b`"))
    })?;
    let allow_if_no_acl = values.boolean("allow.everyone.if.no.acl.found");
    Ok(Some(Authorizer { super_users, allow_if_no_acl }))
}

fn rejected(name: &str, value: &str, reason: impl ToString) -> ConfigError {
    let (name, value) = (name.to_owned(), value.to_owned());
    ConfigError::Rejected { name, value, reason: reason.to_string() }
}
