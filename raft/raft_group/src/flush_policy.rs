//! Decides when a transport sends the messages that it has queued for one peer.
//!
//! Two idle shards that lead groups for each other would exchange four frames per heartbeat
//! interval. A heartbeat response only says that its sender is alive, so it travels with the next
//! heartbeat in its direction instead, which leaves two frames. The leader still gets one response
//! per interval, and the followers' election timeouts do not depend on responses.
//!
//! Invariant: a response waits only if a heartbeat has gone to the peer since the last response that
//! waited. So if this shard stops leading, the response to the peer's next heartbeat ends the wait.

use std::mem;

use raft::eraftpb::{Message, MessageType};

/// Whether the messages for one peer are due. All are, except for heartbeat responses.
#[derive(Debug, Default)]
pub struct FlushPolicy {
    is_due: bool,
    has_response: bool,
    expects_heartbeat: bool,
}

impl FlushPolicy {
    /// Records a message that has been queued.
    pub fn note(&mut self, message: &Message) {
        let kind = message.get_msg_type();
        // A response with a context confirms a leadership, and a request waits for that.
        let may_wait = kind == MessageType::MsgHeartbeatResponse && message.context.is_empty();
        if may_wait && self.expects_heartbeat {
            self.has_response = true;
        } else {
            self.is_due = true;
        }

        self.expects_heartbeat |= kind == MessageType::MsgHeartbeat;
    }

    /// Ends an iteration of the commit loop, and returns whether to send the queue.
    pub fn take_due(&mut self) -> bool {
        let is_due = mem::take(&mut self.is_due);
        if mem::take(&mut self.has_response) && !is_due {
            self.expects_heartbeat = false;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use MessageType::{MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse};

    use super::*;

    fn message(kind: MessageType) -> Message {
        let mut message = Message::default();
        message.set_msg_type(kind);
        message
    }

    /// Whether each message is sent in its own iteration. Iterations for other peers lie between.
    fn sent<const N: usize>(messages: [Message; N]) -> [bool; N] {
        let mut policy = FlushPolicy::default();
        messages.map(|message| {
            policy.note(&message);
            let is_sent = policy.take_due();
            assert!(!policy.take_due());
            is_sent
        })
    }

    #[test]
    fn a_response_travels_with_the_next_heartbeat() {
        let kinds = [MsgHeartbeat, MsgHeartbeatResponse, MsgHeartbeat, MsgHeartbeatResponse];
        assert_eq!(sent(kinds.map(message)), [true, false, true, false]);
    }

    #[test]
    fn a_shard_that_sends_no_heartbeats_responds_at_once() {
        assert_eq!(sent([MsgHeartbeatResponse; 2].map(message)), [true; 2]);

        let response = MsgHeartbeatResponse;
        let kinds = [MsgHeartbeat, response, response, response];
        assert_eq!(sent(kinds.map(message)), [true, false, true, true]);
    }

    #[test]
    fn no_other_response_waits() {
        let confirmation = Message { context: vec![1].into(), ..message(MsgHeartbeatResponse) };
        let messages = [message(MsgHeartbeat), confirmation, message(MsgAppendResponse)];
        assert_eq!(sent(messages), [true; 3]);
    }
}
