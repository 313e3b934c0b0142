//! A matcher under random sequences of calls and failures, against a model of one number: how many
//! orders are filled. Each transaction must get exactly the orders after those.

use std::time::Duration;

use millrace_client::{Error, Event, ProducerRecord, Start};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use protocol::{ApiKey, ErrorCode};
use record::Codec;

use crate::exactly_once::{begin, send_offsets, transactional};
use crate::groups::in_group;
use crate::mock::{Brokers, Fault, World, batch};
use crate::replay::end_replay;

const ORDERS: i32 = 0;
const FILLS: i32 = 1;
const INSTRUMENTS: i32 = 2;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Style {
    Transact,
    BeginFirst,
    ReadFirst,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Ending {
    Commit,
    /// Reads ahead while the commit is pending, and then returns.
    CommitAndPeek,
    LostResponse,
    Abort,
    /// Ends any replay before the group has responded.
    AbortAndEndReplay,
    RecordsExpire,
    TransactionExpires,
    Crash,
}

/// How the matcher gets from its replay to the first new order.
#[derive(Debug, Clone, Copy)]
enum GoLive {
    ReadOn,
    Seek,
    Reassign,
    ReadAheadAndReturn,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Fill(Style, u64, Ending),
    /// With whether the matcher ends the replay. If not, it does so after its next transaction.
    Replay(u64, GoLive, bool),
    LoadInstruments,
    Pause,
    Elect(i32),
}

fn step() -> impl Strategy<Value = Step> {
    use {Ending::*, GoLive::*, Style::*};
    let style = select(&[Transact, BeginFirst, ReadFirst][..]);
    let ending = select(
        &[
            Commit,
            CommitAndPeek,
            LostResponse,
            Abort,
            AbortAndEndReplay,
            RecordsExpire,
            TransactionExpires,
            Crash,
        ][..],
    );
    let go_live = select(&[ReadOn, Seek, Reassign, ReadAheadAndReturn][..]);
    prop_oneof![
        6 => (style, 1..5u64, ending).prop_map(|(style, count, end)| Step::Fill(style, count, end)),
        3 => (0..20u64, go_live, any::<bool>())
            .prop_map(|(count, go_live, ends)| Step::Replay(count, go_live, ends)),
        1 => Just(Step::LoadInstruments),
        1 => Just(Step::Pause),
        1 => (0..3).prop_map(Step::Elect),
    ]
}

struct Matcher {
    world: World,
    filled: u64,
    has_open_replay: bool,
}

impl Matcher {
    fn start(brokers: Brokers, filled: u64) -> Matcher {
        let mut options = transactional(in_group());
        options.delivery_timeout = Duration::from_millis(300);
        let mut matcher =
            Matcher { world: World::unconnected(options), filled, has_open_replay: false };
        matcher.world.brokers = brokers;
        matcher.assign(ORDERS, Start::Committed);
        matcher
    }

    fn assign(&mut self, partition: i32, start: Start) {
        self.world.session.consumer().assign(self.world.topic.partition(partition), start).unwrap();
        self.world.run_ms(200);
    }

    fn take(&mut self, numbers: std::ops::Range<u64>) {
        numbers.for_each(|number| assert_eq!(self.world.next_number(), Ok(Some(number))));
    }

    fn while_paused(&mut self, work: impl FnOnce(&mut Matcher)) {
        let orders = self.world.topic.partition(ORDERS);
        self.world.session.consumer().pause(orders).unwrap();
        work(self);
        assert_eq!(self.world.next_number(), Ok(None));
        self.world.session.consumer().resume(orders).unwrap();
    }

    fn unassign(&mut self, partition: i32) {
        self.world.session.consumer().unassign(self.world.topic.partition(partition)).unwrap();
    }

    fn replay(&mut self, count: u64, go_live: GoLive, ends: bool) {
        let first = self.filled.saturating_sub(count);
        self.assign(ORDERS, Start::Offset(first as i64));
        self.take(first..self.filled);
        self.has_open_replay = !ends;
        if ends {
            end_replay(&mut self.world).unwrap();
        }
        match go_live {
            GoLive::ReadOn => {}
            GoLive::Seek => self.assign(ORDERS, Start::Offset(self.filled as i64)),
            GoLive::Reassign => {
                self.unassign(ORDERS);
                self.assign(ORDERS, Start::Committed);
            }
            GoLive::ReadAheadAndReturn => {
                self.take(self.filled..self.filled + 2);
                self.assign(ORDERS, Start::Committed);
            }
        }
    }

    fn submit(&mut self, style: Style, count: u64, aborts: bool) {
        let mut orders = self.filled..self.filled + count;
        if style == Style::Transact {
            let (mut producer, mut consumer) = self.world.session.split(0);
            let fill = ProducerRecord::to(self.world.topic).partition(FILLS);
            let result = producer.transact(&mut consumer, count as usize, |order, producer| {
                assert_eq!(Some(order.offset as u64), orders.next());
                producer.send(fill.value(order.value.unwrap()))?;
                if aborts && orders.is_empty() { Err(Error::Aborted) } else { Ok(()) }
            });
            return assert_eq!(result.ok(), (!aborts).then_some(count as usize));
        }
        let early = if style == Style::ReadFirst { count.min(2) } else { 0 };
        self.take(orders.start..orders.start + early);
        begin(&mut self.world);
        self.take(orders.start + early..orders.end);
        self.world.send(FILLS, orders);
        send_offsets(&mut self.world);
        if aborts {
            self.assign(ORDERS, Start::Latest);
            return self.world.session.producer(0).abort_transaction().unwrap();
        }
        self.world.session.producer(0).commit_transaction().unwrap();
    }

    fn fill(&mut self, style: Style, count: u64, ending: Ending) {
        let rejections = |api, code| vec![(api, Fault::Reject(code)); 99];
        self.world.faults = match ending {
            Ending::Commit | Ending::CommitAndPeek | Ending::Abort | Ending::AbortAndEndReplay => {
                Vec::new()
            }
            Ending::LostResponse => vec![(ApiKey::EndTxn, Fault::Cut(0))],
            Ending::RecordsExpire => rejections(ApiKey::Produce, ErrorCode::NotEnoughReplicas),
            Ending::TransactionExpires | Ending::Crash => {
                rejections(ApiKey::EndTxn, ErrorCode::ConcurrentTransactions)
            }
        };
        self.submit(style, count, matches!(ending, Ending::Abort | Ending::AbortAndEndReplay));
        if ending == Ending::AbortAndEndReplay {
            end_replay(&mut self.world).unwrap();
            self.has_open_replay = false;
        }
        if ending == Ending::CommitAndPeek {
            let next = self.filled + count;
            self.take(next..next + 1);
            self.assign(ORDERS, Start::Offset(next as i64));
        }
        let world = &mut self.world;
        world.run_ms(400);
        world.faults.clear();
        if ending == Ending::Crash {
            let brokers = std::mem::replace(&mut world.brokers, Brokers::new());
            *self = Matcher::start(brokers, self.filled);
            return;
        }
        if ending == Ending::TransactionExpires {
            world.brokers.coordinators.time_out(&mut world.brokers.logs);
        }
        world.run_ms(700);
        match (
            &world.news()[..],
            matches!(ending, Ending::Commit | Ending::CommitAndPeek | Ending::LostResponse),
        ) {
            ([Event::TransactionCommitted], true) => self.filled += count,
            ([Event::TransactionAborted { .. }], false) => {}
            (events, _) => panic!("{ending:?} ended with {events:?}"),
        }
        if std::mem::take(&mut self.has_open_replay) {
            end_replay(world).unwrap();
        }
    }

    fn play(&mut self, step: Step) {
        match step {
            Step::Fill(style, count, ending) => self.fill(style, count, ending),
            Step::Replay(count, go_live, ends) => self.replay(count, go_live, ends),
            Step::LoadInstruments => self.while_paused(|matcher| {
                matcher.assign(INSTRUMENTS, Start::Earliest);
                matcher.take(1000..1002);
                matcher.unassign(INSTRUMENTS);
            }),
            Step::Pause => self.while_paused(|matcher| matcher.world.run_ms(100)),
            Step::Elect(broker) => self.world.brokers.logs[ORDERS as usize].elect(broker),
        }
        self.world.run_ms(100);
        let committed = self.world.brokers.coordinators.committed.get(&ORDERS);
        assert_eq!(committed.copied().unwrap_or(0), self.filled as i64);
    }
}

proptest! {
    #[test]
    fn each_order_has_one_committed_fill(steps in vec(step(), 0..16), is_compressed: bool) {
        let codec = if is_compressed { Codec::Lz4 } else { Codec::None };
        let mut brokers = Brokers::new();
        brokers.coordinators.is_v2 = true;
        brokers.logs.push(Default::default());
        brokers.logs[INSTRUMENTS as usize].push(batch(1000..1003, codec));
        for first in (0..70).step_by(7) {
            brokers.logs[ORDERS as usize].push(batch(first..first + 7, codec));
        }
        let mut matcher = Matcher::start(brokers, 0);
        steps.into_iter().for_each(|step| matcher.play(step));
        matcher.play(Step::Fill(Style::Transact, 1, Ending::Commit));
        matcher.unassign(ORDERS);
        matcher.assign(FILLS, Start::Earliest);
        prop_assert_eq!(matcher.world.read(), Vec::from_iter(0..matcher.filled));
    }
}
