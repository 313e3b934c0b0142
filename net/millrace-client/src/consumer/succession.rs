//! How a transactional client replaces its fenced predecessor in the group, without a rebalance.
//!
//! Both are static members with one instance id. If the predecessor still holds that id, the
//! successor looks up its member id, leaves in its name, and joins again. The coordinator then
//! rejects the predecessor's commits and heartbeats; with a shared member id it would accept them.
//!
//! A client replaces others only until it has joined once, so a zombie cannot take its place back.

use bytes::BufMut;
use protocol::ErrorCode as Code;
use protocol::wire::Reader;

use super::member::{Membership, STATIC_LEAVE_EPOCH};
use crate::context::Context;
use crate::metadata::Coordinator;
use crate::network::{Call, ConnectionId};
use crate::wire::{Api, Parsed, ReadFields, WriteFields};

/// A request that precedes the next attempt to join.
pub(super) enum Step {
    FindHolder,
    Release { member_id: String },
}

impl Step {
    pub fn api(&self) -> Api {
        match self {
            Step::FindHolder => Api::DESCRIBE_GROUP,
            Step::Release { .. } => Api::HEARTBEAT,
        }
    }
}

/// What follows a [`Step`].
pub(super) enum Verdict {
    Continue,
    Retry,
    /// The instance id stays with its holder.
    Rejected,
}

pub(super) struct Succession {
    /// Stands for the transactional id: the default instance id, and the start of each member id.
    name: String,
    pub may_replace: bool,
    pub step: Option<Step>,
}

impl Succession {
    /// Hashes with FNV-1a, because a successor may be built with another release or compiler.
    pub fn new(transactional_id: &str) -> Succession {
        const BASIS: u64 = 0xcbf2_9ce4_8422_2325;
        const PRIME: u64 = 0x100_0000_01b3;
        let mix = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME);
        let name = format!("txn-{:016x}", transactional_id.bytes().fold(BASIS, mix));
        Succession { name, may_replace: true, step: None }
    }

    /// Marks a new member as a client of this transactional id.
    pub fn mark(&self, member: &mut Membership) {
        member.id = format!("{}-{}", self.name, member.id);
        member.instance_id.get_or_insert_with(|| self.name.clone());
    }

    /// Sends the step's request, and returns whether there is one.
    pub fn send(&self, cx: &mut Context, to: ConnectionId, group: &str, own: &Membership) -> bool {
        let Some(step) = &self.step else { return false };
        cx.send(to, Call::Heartbeat, step.api(), |out, _| {
            match step {
                Step::FindHolder => {
                    out.count(1);
                    out.text(group);
                    out.put_u8(0); // include_authorized_operations
                }
                Step::Release { member_id } => {
                    out.text(group);
                    out.text(member_id);
                    out.put_i32(STATIC_LEAVE_EPOCH);
                    out.nullable_text(own.instance_id.as_deref());
                    out.nullable_text(None); // rack_id
                    out.put_i32(-1); // rebalance_timeout_ms
                    out.put_slice(&[0; 4]); // null topics, regex, assignor and partitions
                }
            }
            out.end();
        });
        true
    }

    /// Returns `None` if the response belongs to an ordinary heartbeat.
    pub fn on_response(
        &mut self,
        coordinator: &mut Coordinator,
        own: &Membership,
        body: &mut Reader<'_>,
    ) -> Parsed<Option<Verdict>> {
        let (code, holder) = match self.step.take() {
            None => return Ok(None),
            Some(Step::FindHolder) => read_holder(body, own)?,
            Some(Step::Release { .. }) => match body.code()?.known() {
                Code::None => return Ok(Some(Verdict::Continue)),
                code => (code, None),
            },
        };
        // A broker may also reject the holder itself, when it joins again after a lost response.
        let may_release =
            |id: &str| id == own.id || (self.may_replace && id.starts_with(&self.name));
        Ok(Some(match (code, holder) {
            (Code::None, Some(member_id)) if may_release(&member_id) => {
                self.step = Some(Step::Release { member_id });
                Verdict::Continue
            }
            (Code::None | Code::UnknownMemberId | Code::FencedInstanceId, None) => Verdict::Retry,
            _ if coordinator.should_retry(code) => Verdict::Retry,
            _ => Verdict::Rejected,
        }))
    }
}

/// Finds the member with this client's instance id in a ConsumerGroupDescribe response.
fn read_holder(body: &mut Reader<'_>, own: &Membership) -> Parsed<(Code, Option<String>)> {
    let (mut code, mut holder) = (Code::None, None);
    body.structs(|group| {
        code = group.code()?.known();
        skip_texts(group, 3)?; // message, id, state
        let _epochs = (group.i32()?, group.i32()?);
        skip_texts(group, 1)?; // assignor
        group.structs(|member| {
            let (id, instance_id) = (member.string(true)?, member.nullable_string(true)?);
            if instance_id == own.instance_id.as_deref().map(str::as_bytes) {
                holder = Some(String::from_utf8_lossy(id).into_owned());
            }
            let (_rack, _epoch) = (member.nullable_string(true)?, member.i32()?);
            skip_texts(member, 2)?; // client_id, client_host
            let topic_count = member.array_len(true)?;
            skip_texts(member, topic_count + 1)?; // and the regex
            skip_assignment(member)?;
            skip_assignment(member)
        })?;
        Ok(group.i32().map(drop)?) // authorized_operations
    })?;
    Ok((code, holder))
}

fn skip_texts(body: &mut Reader<'_>, count: usize) -> Parsed {
    Ok((0..count).try_for_each(|_| body.nullable_string(true).map(drop))?)
}

fn skip_assignment(member: &mut Reader<'_>) -> Parsed {
    member.structs(|topic| {
        let (_id, _name) = (topic.uuid()?, topic.string(true)?);
        topic.numbers().map(drop)
    })?;
    Ok(member.skip_tagged_fields()?)
}
