//! Hand-built leader messages for [`ME`].

use raft::eraftpb::{Entry, MessageType};
use raft_group::*;

use super::ME;

/// An append from `leader` in `term`, with `entries` (term, payload) after the (index, term)
/// `previous`.
pub fn append(
    (leader, term): (u64, u64),
    previous: (u64, u64),
    entries: &[(u64, &str)],
    commit: u64,
) -> Message {
    let mut message = Message { from: leader, to: ME.0, term, commit, ..Message::default() };
    message.set_msg_type(MessageType::MsgAppend);
    (message.index, message.log_term) = previous;
    for ((term, payload), index) in entries.iter().zip(previous.0 + 1..) {
        message.entries.push(Entry {
            term: *term,
            index,
            data: payload.as_bytes().to_vec().into(),
            context: vec![EntryKind::Inline as u8].into(),
            ..Entry::default()
        });
    }
    message
}
