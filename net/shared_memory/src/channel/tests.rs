//! Both sides of a stream, in one process.

use std::collections::VecDeque;
use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::layout::{RING_BYTES_MAX as RING_BYTES, Traffic};

struct End {
    channel: Channel,
    socket: UnixStream,
}

impl End {
    fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        let (first, second) = bytes.split_at(bytes.len() / 3);
        self.channel.write(self.socket.as_fd(), &[first, second])
    }

    fn read(&self, bytes_max: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; bytes_max];
        let count = self.channel.read(self.socket.as_fd(), &mut &mut bytes[..])?;
        bytes.truncate(count);
        Ok(bytes)
    }

    fn was_woken(&self) -> bool {
        recv(&self.socket, &mut [0; 8], RecvFlags::DONTWAIT).is_ok()
    }

    fn sleep(&self, interest: Interest) {
        if self.channel.request_wake_up(interest) {
            (&self.socket).read_exact(&mut [0]).expect("a wake-up was lost");
        }
        self.channel.cancel_wake_ups();
    }
}

/// The client's end and the node's.
fn pair() -> (End, End) {
    pair_for(Traffic::Both)
}

fn pair_for(traffic: Traffic) -> (End, End) {
    let (node, file) = Region::create(traffic, traffic.region_bytes(usize::MAX)).unwrap();
    let (near, far) = UnixStream::pair().unwrap();
    let end = |region, socket: UnixStream| {
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        End { channel: Channel::new(region), socket }
    };
    (end(Region::open(&file, traffic).unwrap(), near), end(node, far))
}

fn pattern(from: usize, count: usize) -> Vec<u8> {
    (from..from + count).map(|at| (at % 251) as u8).collect()
}

fn size() -> impl Strategy<Value = usize> {
    prop_oneof![0..100usize, 0..RING_BYTES + 2, Just(RING_BYTES)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_ring_behaves_like_a_bounded_queue(steps in prop::collection::vec((size(), size()), 1..8)) {
        let ((client, node), mut queue, mut sent) = (pair(), VecDeque::new(), 0);
        for (to_write, to_read) in steps {
            let bytes = pattern(sent, to_write);
            let count = client.write(&bytes).unwrap();
            prop_assert_eq!(count, to_write.min(RING_BYTES - queue.len()));
            queue.extend(&bytes[..count]);
            sent += count;
            prop_assert_eq!(client.channel.is_ready(Interest::Room), queue.len() < RING_BYTES);
            let expected: Vec<u8> = queue.drain(..to_read.min(queue.len())).collect();
            prop_assert!(node.read(to_read).unwrap() == expected);
            prop_assert_eq!(node.channel.is_ready(Interest::Bytes), !queue.is_empty());
            prop_assert!(!client.channel.is_ready(Interest::Bytes));
        }
    }
}

#[test]
fn only_a_side_that_sleeps_costs_a_system_call() {
    let (client, node) = pair();
    client.write(b"a").unwrap();
    assert!(!node.was_woken() && !node.channel.request_wake_up(Interest::Bytes));
    node.channel.cancel_wake_ups();
    client.write(b"b").unwrap();
    assert_eq!((node.read(9).unwrap(), node.was_woken()), (b"ab".to_vec(), false));

    assert!(node.channel.request_wake_up(Interest::Bytes));
    client.write(b"c").unwrap();
    assert!(node.was_woken());
    client.write(&pattern(0, RING_BYTES)).unwrap();
    assert!(!node.was_woken() && client.channel.request_wake_up(Interest::Room));
    node.read(1).unwrap();
    assert!(client.was_woken() && client.channel.is_ready(Interest::Room));
}

#[test]
fn two_threads_that_sleep_at_every_chance_lose_neither_bytes_nor_wake_ups() {
    let sizes = || (0..20_000).map(|turn| if turn % 2_000 == 0 { 2 * RING_BYTES + 1 } else { 3 });
    let send = |end: &End, mut bytes: &[u8]| {
        while !bytes.is_empty() {
            match end.write(bytes).unwrap() {
                0 => end.sleep(Interest::Room),
                count => bytes = &bytes[count..],
            }
        }
    };
    let receive = |end: &End, count: usize| {
        let mut bytes = Vec::new();
        while bytes.len() < count {
            end.sleep(Interest::Bytes);
            bytes.extend(end.read(count - bytes.len()).unwrap());
        }
        bytes
    };
    let (client, node) = pair();
    std::thread::scope(|scope| {
        let echo = scope.spawn(move || {
            sizes().for_each(|count| send(&node, &receive(&node, count)));
            node
        });
        for (turn, count) in sizes().enumerate() {
            send(&client, &pattern(turn, count));
            assert!(receive(&client, count) == pattern(turn, count), "turn {turn}");
        }
        drop(echo.join());
    });
}

#[test]
fn rings_of_different_sizes_wrap_without_touching_each_other() {
    for (traffic, sizes) in
        [(Traffic::Requests, [RING_BYTES, 8 << 10]), (Traffic::Responses, [8 << 10, RING_BYTES])]
    {
        let (client, node) = pair_for(traffic);
        for count in [5, RING_BYTES + 1] {
            assert_eq!(client.write(&pattern(1, count)).unwrap(), count.min(sizes[0]));
            assert_eq!(node.write(&pattern(2, count)).unwrap(), count.min(sizes[1]));
            assert!(node.read(count).unwrap() == pattern(1, count.min(sizes[0])));
            assert!(client.read(count).unwrap() == pattern(2, count.min(sizes[1])));
        }
        client.channel.outgoing().written.0.fetch_add(sizes[0] as u64 + 1, Ordering::Relaxed);
        assert_eq!(node.read(9).unwrap_err().kind(), ErrorKind::InvalidData);
    }
}

#[test]
fn an_impossible_position_is_an_error() {
    for distance in [RING_BYTES as u64 + 1, 1 << 63, u64::MAX] {
        let (client, node) = pair();
        client.channel.outgoing().written.0.store(distance, Ordering::Relaxed);
        assert!(node.channel.is_ready(Interest::Bytes));
        assert_eq!(node.read(9).unwrap_err().kind(), ErrorKind::InvalidData);

        assert_eq!(node.write(&pattern(0, RING_BYTES)).unwrap(), RING_BYTES);
        let read = (RING_BYTES as u64).wrapping_sub(distance);
        client.channel.incoming().read.0.store(read, Ordering::Relaxed);
        assert!(node.channel.is_ready(Interest::Room));
        assert_eq!(node.write(b"a").unwrap_err().kind(), ErrorKind::InvalidData);
    }
}

#[test]
fn a_side_does_not_take_its_own_positions_from_the_shared_memory() {
    let (client, node) = pair();
    client.write(b"first second").unwrap();
    assert_eq!(node.read(6).unwrap(), b"first ");
    client.channel.outgoing().read.0.store(0, Ordering::Relaxed);
    assert_eq!(node.read(99).unwrap(), b"second");
}

#[test]
fn responses_outlast_the_node_s_side() {
    let (client, node) = pair();
    node.write(b"response").unwrap();
    drop(node);
    assert_eq!(client.read(99).unwrap(), b"response");
}
