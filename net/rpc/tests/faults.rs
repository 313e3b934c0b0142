//! Simulated faults: delay, loss, connection resets, network partitions and node crashes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::support;
use crate::support::{CLUSTER, ECHO, directory};
use bytes::{Buf, Bytes};
use rpc::*;
use runtime::net::TcpListener;
use runtime::shards::{Context, ShardId};
use runtime::sim::{DiskFaults, NetworkFaults, NodeHandle, World, WorldOptions};
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep};

const PORT: u16 = 9093;
const NODES: i32 = 3;
const SHARDS: u16 = 2;
const CALL_LIMIT: Duration = Duration::from_secs(2);

/// The (incarnation, sequence number) of each message, per sender and receiver. Sequence numbers
/// restart with each incarnation.
type Received = Rc<RefCell<BTreeMap<(PeerId, PeerId), Vec<(u64, u64)>>>>;

struct Counting {
    me: PeerId,
    received: Received,
}

impl Handler for Counting {
    fn message(
        &self,
        from: PeerId,
        _kind: u16,
        mut body: Bytes,
        _sum: u32,
    ) -> Result<(), BadMessage> {
        let stamp = (body.get_u64_le(), body.get_u64_le());
        assert!(body.iter().all(|byte| *byte == stamp.1 as u8), "bodies arrive unharmed");
        let mut received = self.received.borrow_mut();
        let so_far = received.entry((from, self.me)).or_default();
        let last = so_far.last().copied().unwrap_or_default();
        assert!(stamp > last, "{from} to {}: {stamp:?} after {last:?}", self.me);
        so_far.push(stamp);
        Ok(())
    }

    fn call(
        &self,
        _from: PeerId,
        _method: u16,
        body: Bytes,
    ) -> HandlerFuture<Result<Vec<Bytes>, CallFailure>> {
        Box::pin(async move {
            sleep(Duration::from_micros(runtime::random::below(5_000))).await;
            Ok(vec![body])
        })
    }
}

/// The outcomes of all calls in the simulation.
#[derive(Default)]
struct Calls {
    responded: Vec<(i32, Instant)>,
    failed: u64,
}

#[derive(Clone)]
struct Plan {
    received: Received,
    calls: Rc<RefCell<Calls>>,
}

/// A shard that endlessly sends to and calls every shard of every other node.
async fn shard(cx: Context<TransferredConnection>, node: i32, incarnation: u64, plan: Plan) {
    let me = PeerId { node, shard: cx.id };
    let handler = Rc::new(Counting { me, received: plan.received });
    let options = Options::new(node, directory(node), cx.id, SHARDS);
    let peers = Rc::new(Peers::new(options, handler));
    peers.set_cluster_id(CLUSTER);
    let others = || (1..=NODES).filter(move |other| *other != node);
    for other in others() {
        let host = format!("node-{other}");
        let directory = Some(directory(other));
        peers.set_node(other, NodeAddress { host, port: PORT, directory });
    }
    let listener = TcpListener::bind(([0, 0, 0, 0], PORT).into(), BACKLOG).unwrap();
    let (accepting, mailbox) = (Rc::clone(&peers), cx.mailbox.clone());
    spawn(Class::Latency, async move {
        accepting.accept(listener, move |to, transferred| mailbox.send(to, transferred)).await;
    })
    .detach();
    for to in others().flat_map(|node| (0..SHARDS).map(move |shard| (node, shard))) {
        let to = PeerId { node: to.0, shard: ShardId(to.1) };
        let (peers, calls) = (Rc::clone(&peers), Rc::clone(&plan.calls));
        spawn(Class::Latency, talk(peers, to, incarnation, calls)).detach();
    }
    loop {
        peers.adopt(cx.mailbox.recv().await.1);
    }
}

async fn talk(peers: Rc<Peers>, to: PeerId, incarnation: u64, calls: Rc<RefCell<Calls>>) {
    for number in 1u64.. {
        let mut body = [incarnation.to_le_bytes(), number.to_le_bytes()].concat();
        body.resize(16 + runtime::random::below(3000) as usize, number as u8);
        let body = Bytes::from(body);
        let _ = peers.send(to, 1, vec![body.slice(..10), body.slice(10..)]);
        if number % 4 == 0 {
            match peers.call(to, ECHO, vec![body.clone()], CALL_LIMIT).await {
                Ok(response) => {
                    assert_eq!(response, body);
                    calls.borrow_mut().responded.push((to.node, Instant::now()));
                }
                Err(CallError::Failed(failure)) => panic!("{failure}"),
                Err(CallError::Rejected(rejection)) => panic!("{rejection}"),
                Err(_) => calls.borrow_mut().failed += 1,
            }
        }
        sleep(Duration::from_millis(runtime::random::below(40))).await;
    }
}

fn start(node: &NodeHandle, id: i32, plan: &Plan) {
    let (plan, incarnation) = (plan.clone(), node.incarnation() + 1);
    node.start(usize::from(SHARDS), move |cx| shard(cx, id, incarnation, plan.clone()));
}

fn trouble(seed: u64) {
    let mut options = WorldOptions::new(seed);
    options.network = NetworkFaults {
        latency: Duration::from_micros(50)..Duration::from_millis(3),
        loss: 0.01,
        reset: 0.002,
        ..NetworkFaults::default()
    };
    let world = World::new(options);
    let plan = Plan { received: Rc::default(), calls: Rc::default() };
    let nodes: Vec<NodeHandle> = (1..=NODES)
        .map(|id| world.add_node(&format!("node-{id}"), DiskFaults::default()))
        .collect();
    let (w, p) = (world.clone(), plan.clone());
    world.run(async move {
        for (node, id) in nodes.iter().zip(1..) {
            start(node, id, &p);
        }
        for _ in 0..12 {
            sleep(Duration::from_millis(w.random_below(1500))).await;
            let (one, other) = (w.random_below(3) as usize, w.random_below(3) as usize);
            match w.random_below(4) {
                0 => w.cut(&nodes[one], &nodes[other]),
                1 => w.cut_one_way(&nodes[one], &nodes[other]),
                2 => w.heal_all(),
                _ => {
                    let crash = [runtime::sim::Crash::Kill, runtime::sim::Crash::PowerCut];
                    nodes[one].crash(crash[w.random_below(2) as usize]);
                    nodes[one].ended().await;
                    sleep(Duration::from_millis(w.random_below(800))).await;
                    start(&nodes[one], one as i32 + 1, &p);
                }
            }
        }
        w.heal_all();
        w.set_network(NetworkFaults::default());
        // Soon after healing, every node responds to every other.
        sleep(Duration::from_secs(4)).await;
        let healed = Instant::now();
        sleep(Duration::from_secs(1)).await;
        for node in 1..=NODES {
            let responded = &p.calls.borrow().responded;
            let count = responded.iter().filter(|(to, at)| *to == node && *at > healed).count();
            assert!(count > 20, "node {node} served {count} calls in a second after healing");
        }
        for node in &nodes {
            node.kill();
        }
    });
    assert_eq!(plan.received.borrow().len(), (NODES * (NODES - 1)) as usize * 4);
}

#[test]
fn messages_stay_ordered_and_intact_and_all_nodes_reconnect_after_faults() {
    let seeds = std::env::var("RPC_SEEDS").ok();
    let seeds = seeds.as_deref().and_then(|text| text.split_once(".."));
    let (from, to) = seeds.map_or((0, 20), |(a, b)| (a.parse().unwrap(), b.parse().unwrap()));
    for seed in from..to {
        trouble(seed);
    }
}

#[test]
fn an_idle_connection_stays_and_a_silent_one_is_noticed() {
    let world = World::with_seed(5);
    let node = world.add_node("node-2", DiskFaults::default());
    let plan = Plan { received: Rc::default(), calls: Rc::default() };
    node.start(1, {
        let plan = plan.clone();
        move |cx| quiet_shard(cx, plan.clone())
    });
    let w = world.clone();
    world.run(async move {
        let recorder = Rc::new(support::Recorder::default());
        let options = Options::new(1, directory(1), ShardId(0), 1);
        let read_timeout = options.read_timeout;
        let peers = Peers::new(options, recorder.clone());
        let to = PeerId { node: 2, shard: ShardId(0) };
        let host = "node-2".to_owned();
        peers.set_node(2, NodeAddress { host, port: PORT, directory: None });
        peers.call(to, ECHO, Vec::new(), CALL_LIMIT).await.unwrap();
        sleep(30 * read_timeout).await;
        assert_eq!(recorder.connected.borrow().len(), 1, "heartbeats keep it open");
        let state = peers.node_state(2).unwrap();
        assert!(
            state.last_heard.unwrap().elapsed() < read_timeout
                && recorder.unreachable.borrow().is_empty()
        );
        // No traffic in either direction: without heartbeats this would go unnoticed for a minute.
        w.cut(&node, w.driver());
        let began = Instant::now();
        recorder.wait(|recorder| !recorder.unreachable.borrow().is_empty()).await;
        assert!(began.elapsed() <= 2 * read_timeout, "{:?}", began.elapsed());
        w.heal_all();
        peers.call(to, ECHO, Vec::new(), CALL_LIMIT).await.unwrap();
    });
}

#[test]
fn an_unused_connection_is_closed_and_the_next_call_reconnects() {
    let world = World::with_seed(5);
    let node = world.add_node("node-2", DiskFaults::default());
    let plan = Plan { received: Rc::default(), calls: Rc::default() };
    node.start(1, move |cx| quiet_shard(cx, plan.clone()));
    world.run(async move {
        let recorder = Rc::new(support::Recorder::default());
        let options = Options::new(1, directory(1), ShardId(0), 1);
        let idle_max = options.idle_max;
        let peers = Peers::new(options, recorder.clone());
        let to = PeerId { node: 2, shard: ShardId(0) };
        let host = "node-2".to_owned();
        peers.set_node(2, NodeAddress { host, port: PORT, directory: None });
        let call = || peers.call(to, ECHO, Vec::new(), CALL_LIMIT);
        for _ in 0..3 {
            call().await.unwrap();
            sleep(idle_max * 2 / 3).await;
        }
        assert_eq!((peers.stats().outbound, recorder.connected.borrow().len()), (1, 1));
        sleep(idle_max).await;
        assert_eq!(peers.stats().outbound, 0);
        call().await.unwrap();
        assert_eq!(recorder.connected.borrow().len(), 2);
        assert!(recorder.unreachable.borrow().is_empty(), "nothing went wrong");
    });
}

async fn quiet_shard(cx: Context<TransferredConnection>, plan: Plan) {
    let me = PeerId { node: 2, shard: cx.id };
    let handler = Rc::new(Counting { me, received: plan.received });
    let peers = Peers::new(Options::new(2, directory(2), cx.id, 1), handler);
    let listener = TcpListener::bind(([0, 0, 0, 0], PORT).into(), BACKLOG).unwrap();
    peers.accept(listener, |shard, _| panic!("nobody asks for {shard}")).await;
}
