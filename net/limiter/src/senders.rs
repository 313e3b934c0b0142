//! Which users and clients have lately brought new producers to a shard.
//!
//! A producer state records neither, and a follower could not know them. So a leader counts the new
//! producers that it sees, rejected ones too, in a fixed number of hash buckets. A sender that shares
//! the bucket of a large one is treated like it.

use crate::pool::{LARGE_DIVISOR, with_reserves};

const BUCKETS: usize = 1 << u8::BITS;

/// The buckets of the user and the client that have sent a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sender {
    user: u8,
    client: u8,
}

impl Sender {
    /// A part of the broker that appends as a client does.
    pub const NODE: Sender = Sender { user: 0, client: 0 };

    /// Client ids that differ only from their first digit on, such as `producer-17`, are one client.
    pub fn of(user: &str, client_id: &str) -> Sender {
        let mix = |hash: u8, byte: u8| hash.rotate_left(3).wrapping_mul(167) ^ byte;
        let user = user.bytes().fold(0, mix);
        let client = client_id.bytes().take_while(|byte| !byte.is_ascii_digit()).fold(user, mix);
        Sender { user, client }
    }
}

/// The counts of about the last `2 * states_max` new producers.
pub struct RecentSenders {
    states_max: usize,
    total: usize,
    users: [usize; BUCKETS],
    clients: [usize; BUCKETS],
}

impl RecentSenders {
    pub fn new(states_max: usize) -> RecentSenders {
        RecentSenders { states_max, total: 0, users: [0; BUCKETS], clients: [0; BUCKETS] }
    }

    pub fn count(&mut self, sender: Sender) {
        self.users[usize::from(sender.user)] += 1;
        self.clients[usize::from(sender.client)] += 1;
        self.total += 1;
        if self.total / 2 >= self.states_max {
            self.users.iter_mut().chain(&mut self.clients).for_each(|count| *count /= 2);
            self.total = self.users.iter().sum();
        }
    }

    /// Whether a full shard with `states` has a reserve left for `sender`. The first reserve is that
    /// of the topics, and a user that varies its client id cannot reach the third.
    pub fn has_room(&self, sender: Sender, states: usize) -> bool {
        let counts =
            [self.clients[usize::from(sender.client)], self.users[usize::from(sender.user)]];
        counts.into_iter().zip([2, 3]).any(|(count, reserves)| {
            LARGE_DIVISOR * count < self.total && states < with_reserves(reserves, self.states_max)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sender_that_has_filled_a_shard_leaves_room_for_other_clients_and_users() {
        let mut recent = RecentSenders::new(160);
        let senders = [("etl", "job-7"), ("etl", "orders"), ("shop", "job-7")];
        let senders = senders.map(|(user, client_id)| Sender::of(user, client_id));
        assert!(
            !recent.has_room(senders[0], 160),
            "after a start, any sender may be the large one"
        );
        (0..1_000).for_each(|nth| recent.count(Sender::of("etl", &format!("job-{nth}"))));
        let room = |states| senders.map(|sender| recent.has_room(sender, states));
        assert_eq!(
            [160, 180, 190].map(room),
            [[false, true, true], [false, false, true], [false; 3]]
        );
    }
}
