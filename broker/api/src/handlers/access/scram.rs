//! DescribeUserScramCredentials and AlterUserScramCredentials (keys 50 and 51, KIP-554).
//!
//! Source: Kafka's `ScramImage` and `ScramControlManager`. A user has one result however often the
//! request names it, and naming it twice is an error.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use protocol::messages::describe_user_scram_credentials_request::UserName;
use protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use protocol::{ApiKey, ErrorCode, StrBytes};
use runtime::task::compute;
use security::{
    NAME_BYTES_MAX, Operation, ScramCredential, ScramMechanism, SecurityImage, SecurityRecord,
};
use server::{MemoryPermit, Reply};

use super::listing::list;
use super::outcome::{ApiError, Outcome, fields, too_many, wire};
use crate::codec::{decode, respond};
use crate::request_context::{CommitError, RequestContext, SECURITY_RECORDS_MAX};

/// Maximum number of users with SCRAM credentials in a cluster.
pub(crate) const USERS_MAX: usize = 100_000;

/// Handles a DescribeUserScramCredentials request. No users means all users.
pub async fn describe(mut ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    type Request = DescribeUserScramCredentialsRequest;
    let requested = match decode::<Request>(&mut ctx, body, &mut permit).await {
        Ok(request) => request.users.unwrap_or_default(),
        Err(reply) => return reply,
    };
    let response = match ctx.cluster(Operation::Describe).map(|cluster| cluster.image()) {
        Ok(image) if requested.is_empty() => {
            let listed = list(&ctx, ApiKey::DescribeUserScramCredentials, move |listing| {
                for user in image.security().scram_users() {
                    listing.push(&described(user, credentials(image.security(), user)))?;
                }
                Ok(())
            });
            match listed.await {
                Ok(reply) => return reply,
                Err(error) => failed(error, &[]),
            }
        }
        Ok(image) => {
            let results = compute(move || describe_users(image.security(), &requested)).await;
            DescribeUserScramCredentialsResponse::default().with_results(results)
        }
        Err(denied) => failed(denied.into(), &requested),
    };
    respond::<Request>(&ctx, "", response, |it| Some(&mut it.throttle_time_ms)).await
}

fn failed(error: ApiError, requested: &[UserName]) -> DescribeUserScramCredentialsResponse {
    let failed = Err(error);
    let (code, message) = fields(&failed);
    let results = requested.iter().map(|_| described("", failed.clone()));
    DescribeUserScramCredentialsResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_results(results.collect())
}

fn describe_users(
    image: &SecurityImage,
    requested: &[UserName],
) -> Vec<DescribeUserScramCredentialsResult> {
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    requested.iter().for_each(|user| *times.entry(&user.name).or_default() += 1);
    let results = times.into_iter().map(|(user, times)| match times {
        1 => described(user, credentials(image, user)),
        _ => {
            let message = "Cannot describe SCRAM credentials for the same user twice.";
            described(user, Err(ApiError::new(ErrorCode::DuplicateResource, message)))
        }
    });
    results.collect()
}

fn credentials(image: &SecurityImage, user: &str) -> Outcome<Vec<CredentialInfo>> {
    let infos = ScramMechanism::ALL.into_iter().filter_map(|mechanism| {
        let iterations = image.scram_credential(user, mechanism)?.iterations as i32;
        Some(CredentialInfo::default().with_mechanism(mechanism.code()).with_iterations(iterations))
    });
    Some(infos.collect::<Vec<_>>()).filter(|infos| !infos.is_empty()).ok_or_else(|| {
        let message = "Attempt to describe a user credential that does not exist";
        ApiError::new(ErrorCode::ResourceNotFound, message)
    })
}

fn described(
    user: &str,
    outcome: Outcome<Vec<CredentialInfo>>,
) -> DescribeUserScramCredentialsResult {
    let (code, message) = fields(&outcome);
    DescribeUserScramCredentialsResult::default()
        .with_user(wire(user))
        .with_error_code(code)
        .with_error_message(message.or(Some(StrBytes::default())))
        .with_credential_infos(outcome.unwrap_or_default())
}

/// Handles an AlterUserScramCredentials request.
pub async fn alter(
    ctx: RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| deletion.name.clone());
    let mut users: Vec<_> =
        deleted.chain(request.upsertions.iter().map(|it| it.name.clone())).collect();
    let altered = async {
        let cluster = ctx.cluster(Operation::Alter)?;
        if users.len() > SECURITY_RECORDS_MAX {
            return Err(CommitError::TooLarge.into());
        }
        Ok(cluster.change_security(move |image| decide(image, &request)).await?)
    };
    let outcomes = altered.await.unwrap_or_else(|error: ApiError| {
        users.sort();
        users.dedup();
        users.into_iter().map(|user| (user, Err(error.clone()))).collect()
    });
    let results = outcomes.into_iter().map(|(user, outcome)| {
        let (code, message) = fields(&outcome);
        AlterUserScramCredentialsResult::default()
            .with_user(user)
            .with_error_code(code)
            .with_error_message(message)
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

/// Creates users from the credentials of a backup, which has no salted passwords. Users that exist
/// keep all their credentials, so that a restore cannot lock out its operator.
pub async fn restore(ctx: &RequestContext, credentials: Vec<String>) -> Outcome {
    let decide = move |image: &SecurityImage| match restored(image, &credentials) {
        Ok(records) => (records, Ok(())),
        Err(error) => (Vec::new(), Err(error)),
    };
    ctx.cluster(Operation::Alter)?.change_security(decide).await?
}

fn restored(image: &SecurityImage, texts: &[String]) -> Outcome<Vec<SecurityRecord>> {
    let (mut records, mut users) = (Vec::new(), BTreeSet::new());
    for text in texts {
        let (credential, mechanism, user) = ScramCredential::from_text(text).ok_or_else(|| {
            ApiError::new(ErrorCode::UnacceptableCredential, "A stored credential is malformed")
        })?;
        if credentials(image, user).is_err() {
            users.insert(user);
            let (user, credential) = (user.to_owned(), Some(credential));
            records.push(SecurityRecord::SetScramCredential { user, mechanism, credential });
        }
    }
    match image.scram_users().len() + users.len() > USERS_MAX {
        true => Err(too_many("SCRAM users", USERS_MAX)),
        false => Ok(records),
    }
}

fn decide(
    image: &SecurityImage,
    request: &AlterUserScramCredentialsRequest,
) -> (Vec<SecurityRecord>, Vec<(StrBytes, Outcome)>) {
    let deletions = request.deletions.iter().map(|it| (&it.name, it.mechanism, None));
    let upsertions = request.upsertions.iter().map(|it| (&it.name, it.mechanism, Some(it)));
    let mut room = USERS_MAX.saturating_sub(image.scram_users().len());
    let mut by_user: BTreeMap<&StrBytes, Outcome<SecurityRecord>> = BTreeMap::new();
    for (user, mechanism, upsertion) in deletions.chain(upsertions) {
        let outcome = match by_user.get(user) {
            Some(Err(_)) => continue,
            Some(Ok(_)) => Err(ApiError::new(
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request",
            )),
            None => record(image, user, mechanism, upsertion, &mut room),
        };
        by_user.insert(user, outcome);
    }
    let mut records = Vec::new();
    let outcomes =
        by_user.into_iter().map(|(user, it)| (user.clone(), it.map(|r| records.push(r))));
    let outcomes = outcomes.collect();
    (records, outcomes)
}

/// The record for an upsertion, or without one for a deletion.
fn record(
    image: &SecurityImage,
    user: &str,
    mechanism: i8,
    upsertion: Option<&ScramCredentialUpsertion>,
    room: &mut usize,
) -> Outcome<SecurityRecord> {
    let unacceptable = |message| ApiError::new(ErrorCode::UnacceptableCredential, message);
    if !(1..=NAME_BYTES_MAX).contains(&user.len()) {
        return Err(unacceptable("A user name must have 1 to 1024 bytes"));
    }
    let mechanism = ScramMechanism::from_code(mechanism).ok_or_else(|| {
        ApiError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
    })?;
    let credential = match upsertion {
        None if image.scram_credential(user, mechanism).is_none() => {
            let message = "Attempt to delete a user credential that does not exist";
            return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
        }
        None => None,
        Some(new) if new.salt.len() > NAME_BYTES_MAX => {
            return Err(unacceptable("A salt may have at most 1024 bytes"));
        }
        Some(new) => {
            let iterations = u32::try_from(new.iterations).ok();
            let iterations = iterations.filter(|count| ScramCredential::ITERATIONS.contains(count));
            let iterations =
                iterations.ok_or_else(|| unacceptable("Use 4096 to 16384 iterations"))?;
            if credentials(image, user).is_err() {
                *room = room.checked_sub(1).ok_or_else(|| too_many("SCRAM users", USERS_MAX))?;
            }
            let (salted, salt) = (&new.salted_password, new.salt.to_vec());
            Some(ScramCredential::from_salted_password(mechanism, salted, salt, iterations))
        }
    };
    Ok(SecurityRecord::SetScramCredential { user: user.to_owned(), mechanism, credential })
}
