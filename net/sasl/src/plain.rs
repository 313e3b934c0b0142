//! PLAIN (RFC 4616) against a fixed list of users.

use std::collections::BTreeMap;
use std::sync::Arc;

use ring::digest::{Digest, SHA256, digest};
use subtle::ConstantTimeEq;

use crate::{Exchange, Failure, Login, Reason, Step};

/// Users with the digests of their passwords. Comparing digests hides a password's length too.
#[derive(Default)]
pub struct Users(BTreeMap<String, Digest>);

impl Users {
    pub fn new<'a>(users: impl IntoIterator<Item = (&'a str, &'a str)>) -> Users {
        let entry = |(user, password): (&str, &str)| (user.to_owned(), hash(password));
        Users(users.into_iter().map(entry).collect())
    }

    /// Does the same work for an unknown user as for a wrong password.
    pub fn verify(&self, user: &str, password: &str) -> Result<(), Failure> {
        let (given, stored) = (hash(password), self.0.get(user));
        let is_equal = bool::from(given.as_ref().ct_eq(stored.unwrap_or(&given).as_ref()));
        match (stored, is_equal) {
            (Some(_), true) => Ok(()),
            (Some(_), false) => Err(Reason::WrongPassword.of_user(user)),
            (None, _) => Err(Reason::UnknownUser.of_user(user)),
        }
    }
}

fn hash(password: &str) -> Digest {
    digest(&SHA256, password.as_bytes())
}

/// The server side of PLAIN.
pub struct Server(Option<Arc<Users>>);

impl Server {
    pub fn new(users: Arc<Users>) -> Server {
        Server(Some(users))
    }
}

impl Exchange for Server {
    fn step(&mut self, message: &[u8], _now_ms: i64) -> Result<Step, Failure> {
        let users = self.0.take().ok_or(Reason::Finished)?;
        let text = str::from_utf8(message).map_err(|_| Reason::Malformed)?;
        let [authorization_id, user, password] = text.splitn(4, '\0').collect::<Vec<_>>()[..]
        else {
            return Err(Reason::Malformed.into());
        };
        if user.is_empty() || password.is_empty() {
            return Err(Reason::Malformed.into());
        }
        users.verify(user, password)?;
        if !authorization_id.is_empty() && authorization_id != user {
            return Err(Reason::AuthorizationId.of_user(user));
        }
        Ok(Step::Done { message: Some(Vec::new()), login: Login::of_user(user) })
    }
}
