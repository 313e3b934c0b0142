//! A share fetch that loses its right to the group while it waits for records.

use protocol::ErrorCode;
use protocol::messages::ShareFetchRequest;
use security::Operation::Read;
use security::Resource;

use super::guarded::{Guarded, allow};
use crate::node::eventually;
use crate::node::records::{create, write};
use crate::node::requests::known;
use crate::share_groups::consumer::{Consumer, configure, heartbeat};

#[test]
fn a_waiting_share_fetch_acquires_nothing_once_its_group_is_denied() {
    let mut node = Guarded::start(&["share.coordinator.state.topic.num.partitions=1"]);
    create(&node.node, "t", 1, &[]);
    configure(&mut node.node.connect(), "share.auto.offset.reset", "earliest");
    heartbeat(&mut [node.node.connect()], 0);
    let rights = [allow(Read, Resource::group("g")), allow(Read, Resource::topic("t"))];
    node.admin.access().create_acls(&rights).unwrap();
    let mut request = Consumer::new(node.node.connect(), "guest").request;
    let mut guest = node.guest();
    eventually("a share session", || {
        let response = guest.call(2, &request);
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        (response.error_code == 0 && partitions.all(|it| it.error_code == 0)).then_some(())
    });

    (request.share_session_epoch, request.max_wait_ms) = (1, 50_000);
    guest.send(2, &request);
    // A commit takes far longer than parking the fetch. If it does not, the fetch is denied too.
    create(&node.node, "other", 1, &[]);
    node.admin.access().delete_acls(&rights[..1]).unwrap();
    write(&node.node, "t", 0, 1, 2);
    let response = guest.receive::<ShareFetchRequest>(2).unwrap();
    assert_eq!(known(response.error_code), ErrorCode::GroupAuthorizationFailed);
    assert!(response.responses.is_empty());
    assert_eq!(Consumer::new(node.node.connect(), "m").acquire(), [(0, 0, 1)]);
}
