//! The state of a single-node run, and the client through which workloads reach its node.

use crate::last_copy::{Host, LastCopies, Watched};
use crate::plan::{Client, Plan, ProducerFeature};
use crate::shared::{RETRY_PAUSE, RunState, TopicPartition};
use crate::wire::{Connection, Lost};
use crate::workload::{Owners, Requester};
use millrace::node::NodeContext;
use protocol::ApiRequest;
use runtime::sim::{NodeHandle, World};
use runtime::time::sleep;
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

/// One run.
pub struct Run {
    state: Rc<RunState>,
    pub node: NodeHandle,
    pub address: SocketAddr,
    pub plan: Plan,
    /// The context of the node's latest incarnation.
    pub context: RefCell<Option<Arc<NodeContext>>>,
    /// The confirmed partition count of each topic in the history.
    pub topics: RefCell<Vec<i32>>,
    pub owners: Owners,
    /// Settings that override the plan's from the next start on.
    pub settings: Cell<&'static str>,
}

impl Deref for Run {
    type Target = RunState;

    fn deref(&self) -> &RunState {
        &self.state
    }
}

impl Run {
    pub fn new(world: World, node: NodeHandle, plan: Plan) -> Rc<Run> {
        let run = Rc::new(Run {
            state: RunState::new(world, plan.value_bytes, 0),
            address: SocketAddr::new(node.ip(), 9092),
            node,
            context: RefCell::default(),
            topics: RefCell::new(plan.topics.clone()),
            plan,
            owners: Owners::default(),
            settings: Cell::default(),
        });
        LastCopies::watch(&run);
        run
    }

    pub fn has(&self, feature: ProducerFeature) -> bool {
        self.plan.producer_features.contains(&feature)
    }

    pub fn with(&self, client: Client) -> bool {
        self.plan.clients.contains(&client)
    }

    /// Whether retention may delete records of a partition.
    pub fn is_retained(&self, at: &(String, i32)) -> bool {
        self.plan.retention.is_some() && at.0 == "t0"
    }

    pub async fn connect(&self) -> Connection {
        loop {
            match Connection::open(self.address).await {
                Ok(connection) => return connection,
                Err(Lost) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// All partitions in the history, by topic name and index.
    pub fn partitions(&self) -> Vec<(String, i32)> {
        let topics = self.topics.borrow();
        let named = topics.iter().enumerate();
        let named = named.flat_map(|(t, count)| (0..*count).map(move |i| (format!("t{t}"), i)));
        named.collect()
    }
}

impl Host for Run {
    fn last_copies(&self) -> &LastCopies {
        &self.last_copies
    }

    fn nodes(&self) -> &[NodeHandle] {
        std::slice::from_ref(&self.node)
    }

    fn is_released(&self, batch: &Watched) -> bool {
        let deleted = self.deletion(&batch.at).requested;
        batch.next_offset() <= deleted || self.is_retained(&batch.at)
    }

    fn is_kept_otherwise(&self, _: &Watched) -> bool {
        false
    }

    fn may_be_damaged(&self, _: &Watched) -> bool {
        self.corrupted.get()
    }

    fn report(&self, violation: String) {
        self.violation(violation);
    }
}

/// One connection to the node, which is replaced when it breaks.
pub struct NodeClient {
    pub run: Rc<Run>,
    pub connection: Connection,
    /// Requests without a response. They may still arrive when the network heals.
    pub unanswered: u64,
}

impl NodeClient {
    pub async fn connect(run: &Rc<Run>) -> NodeClient {
        NodeClient { run: run.clone(), connection: run.connect().await, unanswered: 0 }
    }
}

impl Requester for NodeClient {
    const IS_STANDALONE: bool = true;

    fn state(&self) -> Rc<RunState> {
        self.run.state.clone()
    }

    fn is_retained(&self, at: &TopicPartition) -> bool {
        self.run.is_retained(at)
    }

    async fn send_to_any<R: ApiRequest>(&mut self, request: &R) -> R::Response {
        loop {
            match self.connection.call(request).await {
                Ok(response) => return response,
                Err(Lost) => self.reset(true).await,
            }
        }
    }

    async fn send_to_leader<R: ApiRequest>(
        &mut self,
        _: &TopicPartition,
        request: &R,
    ) -> Result<R::Response, Lost> {
        self.connection.call(request).await
    }

    async fn reset(&mut self, lost: bool) {
        if lost {
            self.unanswered += 1;
            self.connection = self.run.connect().await;
        }
    }
}
