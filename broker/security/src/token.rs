//! Delegation tokens (KIP-48, KIP-373).
//!
//! A token's secret is the HMAC-SHA-512 of its id under `delegation.token.secret.key`; a client
//! logs in with SCRAM, the id as user name and the Base64 of the secret as password. Metadata holds
//! only values derived from the secret, so it cannot be recovered without the key, and changing the
//! key invalidates every token.
//!
//! A token must not escape a denial of a role that its owner gets from an OAuth claim. The roles of
//! the login that created it are therefore stored beside it. They only deny, because the owner may
//! have lost them since.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use imbl::OrdMap;
use ring::{digest, hmac};
use serde::{Deserialize, Serialize};

use crate::{Principal, ScramCredential, ScramMechanism};

type Digest = [u8; 32];

/// A token as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelegationToken {
    /// The public id.
    pub id: String,
    /// The principal that a login with the token gets.
    pub owner: Principal,
    /// The principal that created the token.
    pub requester: Principal,
    /// Further principals that may renew and expire it.
    pub renewers: Vec<Principal>,
    /// When it was created, in milliseconds since the epoch.
    pub issued_ms: i64,
    /// The last moment at which it is valid, unless it is renewed.
    pub expiry_ms: i64,
    /// The latest `expiry_ms` that a renewal can set.
    pub expiry_ms_max: i64,
    secret_digest: Digest,
    /// Derived once at creation, because that costs milliseconds.
    credentials: Vec<(ScramMechanism, ScramCredential)>,
}

/// What a SCRAM login with a token needs.
#[derive(Clone, Debug)]
pub struct TokenLogin {
    /// Verifies the client's proof.
    pub credential: ScramCredential,
    /// The principal of the session.
    pub owner: Principal,
    /// When the token expires.
    pub expiry_ms: i64,
}

impl DelegationToken {
    /// A token without renewers that `owner` requested for itself, and that expires at once.
    pub fn new(
        uuid: [u8; 16],
        secret_key: &[u8],
        owner: Principal,
        now_ms: i64,
    ) -> DelegationToken {
        // Command-line tools would take an id that starts with a dash for an option.
        let id = BASE64_URL_SAFE_NO_PAD.encode(uuid).replace('-', "_");
        let secret = secret_of(&id, secret_key);
        let password = BASE64_STANDARD.encode(&secret);
        let credential = |mechanism| {
            let (password, salt) = (password.as_bytes(), id.as_bytes().to_vec());
            let iterations = *ScramCredential::ITERATIONS.start();
            (mechanism, ScramCredential::from_password(mechanism, password, salt, iterations))
        };
        DelegationToken {
            credentials: ScramMechanism::ALL.map(credential).to_vec(),
            secret_digest: digest_of(&secret),
            id,
            requester: owner.clone(),
            owner,
            renewers: Vec::new(),
            issued_ms: now_ms,
            expiry_ms: now_ms,
            expiry_ms_max: now_ms,
        }
    }

    /// The secret, which Kafka's protocol calls the token's HMAC.
    pub fn secret(&self, secret_key: &[u8]) -> Vec<u8> {
        secret_of(&self.id, secret_key)
    }

    /// Whether the token has expired.
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expiry_ms < now_ms
    }

    /// The owner, the requester and the renewers.
    pub fn principals(&self) -> impl Iterator<Item = &Principal> {
        [&self.owner, &self.requester].into_iter().chain(&self.renewers)
    }

    pub(crate) fn login(
        &self,
        mechanism: ScramMechanism,
        secret_key: &[u8],
        now_ms: i64,
    ) -> Option<TokenLogin> {
        if self.is_expired(now_ms) || digest_of(&self.secret(secret_key)) != self.secret_digest {
            return None;
        }
        let (_, credential) = self.credentials.iter().find(|(of, _)| *of == mechanism)?;
        Some(TokenLogin {
            credential: credential.clone(),
            owner: self.owner.clone(),
            expiry_ms: self.expiry_ms,
        })
    }
}

fn secret_of(id: &str, secret_key: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, secret_key), id.as_bytes()).as_ref().to_vec()
}

fn digest_of(secret: &[u8]) -> Digest {
    digest::digest(&digest::SHA256, secret).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// All tokens, by id and by secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    by_id: OrdMap<Arc<str>, Arc<DelegationToken>>,
    /// Keyed by digest, so that the time of a search reveals nothing about any secret.
    ids: OrdMap<Digest, Arc<str>>,
    /// By id. A token without an entry has unknown roles.
    roles: OrdMap<Arc<str>, Arc<Vec<Principal>>>,
}

impl Tokens {
    /// The token with this id.
    pub fn get(&self, id: &str) -> Option<&DelegationToken> {
        self.by_id.get(id).map(|token| &**token)
    }

    /// The token with this secret.
    pub fn by_secret(&self, secret: &[u8]) -> Option<&DelegationToken> {
        self.get(self.ids.get(&digest_of(secret))?)
    }

    /// All tokens, by id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &DelegationToken> {
        self.by_id.values().map(|token| &**token)
    }

    /// The roles that the owner's login claimed when it created the token, if they are known.
    pub fn roles(&self, id: &str) -> Option<&[Principal]> {
        self.roles.get(id).map(|roles| roles.as_slice())
    }

    pub(crate) fn set_roles(&mut self, id: &str, roles: &[Principal]) {
        if self.by_id.contains_key(id) {
            self.roles.insert(id.into(), Arc::new(roles.to_vec()));
        }
    }

    pub(crate) fn insert(&mut self, token: &DelegationToken) {
        let id: Arc<str> = token.id.as_str().into();
        self.ids.insert(token.secret_digest, id.clone());
        self.by_id.insert(id, Arc::new(token.clone()));
    }

    pub(crate) fn remove(&mut self, id: &str) {
        if let Some(token) = self.by_id.remove(id) {
            self.ids.remove(&token.secret_digest);
            self.roles.remove(id);
        }
    }
}
