"""The recovery suite's losses within one cluster. The lost hosts come back empty, under their old ids."""

from collections.abc import Iterator

from clusters import THREE
from containers import Network
from guide import Runbook
from host import TIMEOUT_S, Failure, eventually, expect, expect_failure, expect_mention, expect_records
from kafka_tools import install_script
from procedures import follow
from secured_cluster import Site, new_store
from trading import (
    DAILY_BACKUP,
    Topic,
    await_commit,
    check_access,
    check_settings,
    create_settings,
    new_site,
    settings,
    start_traffic,
)
from traffic import PARTITIONS

FIVE = (*THREE, "host-d", "host-e")
# With these racks, the voters of five hosts are 1, 2 and 4.
RACKS = "--racks a,b,a,c,a"
# The page promises that such a topic loses no acknowledged record.
LOSSLESS = "--config min.insync.replicas=3"
HEALTH = "millrace cluster health"


def place(site: Site, topic: str, *replicas: str) -> None:
    for partition, nodes in enumerate(replicas):
        site.type(f"millrace partition move {topic} {partition} --to {nodes}")
    site.type(f"{HEALTH} --wait 60")


def await_symptom(site: Site, *symptoms: str, health: str = HEALTH) -> None:
    def check() -> None:
        try:
            report = site.type(health)
        except Failure as failure:
            report = str(failure)
        expect_mention(report, *symptoms, "not healthy")

    eventually(check, site[1].node)


def voters(site: Site) -> list[int]:
    return sorted(site.ask("millrace cluster info")["voters"])


def in_sync(site: Site, topic: Topic) -> list[list[int]]:
    return [sorted(nodes) for nodes in topic.column(site, "in_sync")]


def expect_rejected(site: Site, node_id: int, reason: str) -> None:
    """Boots a host with its old data."""
    host = site[node_id]
    log = host.log()
    host.boot()
    expect(host.node.wait(TIMEOUT_S), 1)
    expect_mention(host.log()[len(log) :], reason)


def reinstall(site: Site, *node_ids: int) -> None:
    for node_id in node_ids:
        site[node_id].wipe()
        site.install(site[node_id])
    site.await_health()


def lost_node(page: Runbook, network: Network) -> Iterator[str]:
    site = new_site(network)
    orders, traffic = Topic(site, "orders", 3), start_traffic(site, "payments")
    create_settings(site)
    before = settings(site)
    orders.write(site, "first")
    expect_failure("is alive", lambda: site.type("millrace cluster recover --lost-nodes 3 --allow-data-loss --yes"))
    site.cut_power(3)
    await_symptom(site, "clients are served", "fenced nodes (1): 3 (host-c)", health=page.take("Disaster recovery"))
    traffic.await_delivery()
    follow(site, page, "Lost nodes", "--dry-run")
    expect(voters(site), [1, 2, 3])
    yield "a live node cannot be given up, the clients continue without a lost node, and the plan changes nothing"

    follow(site, page, "Lost nodes", "cluster recover")
    traffic.await_delivery()
    site[3].wipe()
    follow(site, page, "Lost nodes", "scp")
    follow(site, page, "Lost nodes", "install.sh")
    site[3].start()
    follow(site, page, "Lost nodes", "--wait")
    expect((voters(site), in_sync(site, orders)), ([1, 2, 3], [[1, 2, 3]] * 3))
    yield "one command and install.sh give the node its id, vote and replicas back"

    site.cut_power(2)
    await_symptom(site, "clients are served", "fenced nodes (1): 2 (host-b)")
    orders.write(site, "replaced")
    orders.check(site)
    check_settings(site, before)
    check_access(site, orders)
    yield f"the cluster survives the next loss, and all {traffic.finish()} records of the clients are stored once"
    site.discard()


def lost_majority(page: Runbook, network: Network) -> Iterator[str]:
    site = new_site(network)
    orders, scratch = Topic(site, "orders", 3, LOSSLESS), Topic(site, "scratch", 1, LOSSLESS)
    traffic = start_traffic(site, "payments", LOSSLESS)
    create_settings(site)
    before = settings(site)
    recover = "millrace cluster recover --lost-nodes 2,3 --data-dir /var/lib/millrace"
    expect_failure("has not found any node to be down", lambda: site[1].type(f"{recover} --allow-data-loss"))
    scratch.write(site, "first")
    orders.write(site, "last")
    site.cut_power(2, 3)
    await_symptom(site, "no majority of the metadata voters responds")
    site[1].type(f"{recover} --dry-run")
    follow(site, page, "A lost majority")
    await_symptom(site, "orders needs 3", "scratch needs 3")
    expect(voters(site), [1])
    orders.check(site)
    orders.write(site, "alone")
    traffic.await_delivery()
    yield "without a login, one survivor of three continues with every record, and health reports the missing replicas"

    site.type(f"millrace topic alter {scratch.name} --replication 1")
    reinstall(site, 2, 3)
    expect((voters(site), in_sync(site, orders)), ([1, 2, 3], [[1, 2, 3]] * 3))
    expect(scratch.column(site, "replicas"), [[1]])
    orders.write(site, "grown")
    orders.check(site)
    scratch.check(site)
    yield "the reinstalled hosts become voters, and topics regain their replicas unless they were set lower"

    check_settings(site, before)
    check_access(site, orders)
    yield f"access rules and schemas are unchanged, and all {traffic.finish()} records of the clients are stored once"
    site.discard()


def lose_4_and_5(site: Site, orders: Topic) -> None:
    """The first two partitions stop, and the third is still served."""
    site.cut_power(4, 5)
    await_symptom(site, "fenced nodes (2): 4 (host-d), 5 (host-e)", "partitions without a working leader")
    eventually(lambda: expect(orders.column(site, "leader")[:2], [None, None]), site[1].node)
    orders.check(site, 2)


def elect_one_partition(site: Site, orders: Topic) -> Iterator[str]:
    install_script("kafka-leader-election.sh", "org.apache.kafka.tools.LeaderElectionCommand")
    place(site, "orders", "4,5,1", "4,5,1", "1,2,3")
    orders.write(site, "first")
    lose_4_and_5(site, orders)
    elected = follow(site, Runbook("docs/reference/recovery.md"), "One partition")
    expect_mention(elected, "Successfully completed", "orders-0")
    orders.write(site, "elected", 0)
    orders.check(site, 0)
    expect(orders.column(site, "leader")[1], None)
    yield "Kafka's unclean election continues one partition, and its neighbour stays offline"

    site.boot(4, 5)
    orders.write(site, "returned")
    orders.check(site)
    yield "the nodes return, and both partitions have all their records"


def lost_replicas(_page: Runbook, network: Network) -> Iterator[str]:
    site = new_site(network, FIVE, options=RACKS)
    orders, traffic = Topic(site, "orders", 3, LOSSLESS), start_traffic(site, "payments", LOSSLESS)
    create_settings(site)
    before = settings(site)
    yield from elect_one_partition(site, orders)

    recover = "millrace cluster recover --lost-nodes 4,5"
    place(site, "orders", "4,5,1", "5,2,4", "4,2,3")
    place(site, "payments", "4,5,3")
    orders.consume_in_group(site)
    unread = orders.write(site, "unread")
    lose_4_and_5(site, orders)
    ends = [f"from offset {len(records)} on" for records in orders.records[:2]]
    expect_mention(site.type(f"{recover} --dry-run"), *ends)
    expect((orders.column(site, "leader")[:2], voters(site)), ([None, None], [1, 2, 4]))
    site.type(f"{recover} --allow-data-loss --yes\n{HEALTH} --wait 60")
    expect((voters(site), in_sync(site, orders)), ([1, 2, 3], [[1, 2, 3]] * 3))
    site.type(f"{recover} --allow-data-loss --yes")
    unread += orders.write(site, "recovered")
    orders.check(site)
    expect(set(unread.split()) - set(orders.consume_in_group(site).split()), set())
    traffic.await_delivery()
    yield "a recovery of two of five nodes keeps every record, restores the replicas and voters, and can be repeated"

    for node_id in (4, 5):
        expect_rejected(site, node_id, "expelled")
    site.type(HEALTH)
    reinstall(site, 4, 5)
    expect(site.ask("millrace cluster info")["brokers"], [1, 2, 3, 4, 5])
    yield "a lost voter and a lost broker are rejected when they return, and join once they are reinstalled"

    place(site, "orders", "5,1,2")
    site.type("millrace cluster drain 5")
    site[5].stop()
    site.type("millrace cluster remove 5 --yes")
    expect_rejected(site, 5, "removed")
    expect(site.ask("millrace cluster info")["brokers"], [1, 2, 3, 4])
    site.type(HEALTH)
    yield "a removed node stays removed when its host boots"

    orders.check(site)
    check_settings(site, before)
    check_access(site, orders)
    yield f"access rules and schemas are unchanged, and all {traffic.finish()} records of the clients are stored once"
    site.discard()


def lost_offsets(page: Runbook, network: Network) -> Iterator[str]:
    site = new_site(network, FIVE, [*new_store(), DAILY_BACKUP, "offsets.topic.replication.factor=2"], options=RACKS)
    orders, traffic = Topic(site, "orders", 1), start_traffic(site, "payments")
    place(site, "orders", "1,2,3")
    place(site, "payments", *["1,2,3"] * PARTITIONS)
    place(site, "__consumer_offsets", *["4,5"] * 3)
    orders.write(site, "first")
    orders.consume_in_group(site)
    unread, committed = orders.write(site, "unread"), await_commit(site, traffic)
    site.type("millrace backup now")
    site.cut_power(4, 5)
    await_symptom(site, "fenced nodes (2)", "partitions without a working leader")
    traffic.kill_consumer()
    delivered = len(traffic.consumed())
    follow(site, page, "Lost group offsets", "--recreate-empty", "--yes")
    site.await_problem("lost-group-offsets")
    follow(site, page, "Lost group offsets", "--lost-offsets", "--yes")
    site.type(f"{HEALTH} --wait 60")
    expect_records(orders.consume_in_group(site), unread)
    traffic.start_consumer()
    traffic.finish()
    traffic.expect_no_repeats(committed, delivered)
    yield "the cluster remembers which group offsets are lost, and its groups continue from a restore point"
    site.discard()
