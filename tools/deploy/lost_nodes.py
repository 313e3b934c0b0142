"""The recovery suite's losses within one cluster: five nodes become three, then one, and grow again."""

from collections.abc import Iterator

from guide import Runbook
from host import TIMEOUT_S, WORK, Failure, eventually, expect, expect_failure, expect_mention
from machines import Machine, Site, World
from trading import Topic, check_access, check_settings, create_settings, settings


def checks(page: Runbook, world: World) -> Iterator[str]:
    site = Site(world, "main", 5, voters=[1, 2, 4])
    # The page promises that such a topic loses no acknowledged record.
    orders = Topic(site[1], "orders", 3, "--config min.insync.replicas=3")
    create_settings(site[1])
    before = settings(site[1])
    health = page.take("Disaster recovery")
    for scenario in (one_partition, lost_nodes, lost_majority):
        yield from scenario(page, site, orders, health)
        eventually(lambda: check_settings(site[1], before), site[1].node)
        check_access(site[1], orders)
        yield "the user, its role, ACLs and quota, and the schemas are unchanged"
    site.cut_power()


def place(site: Site, orders: Topic, *replicas: str) -> None:
    for partition, nodes in enumerate(replicas):
        site[1].type(f"millrace partition move {orders.name} {partition} --to {nodes}")
    site[1].type("millrace cluster health --wait 60")


def await_symptom(at: Machine, health: str, *symptoms: str) -> None:
    def check() -> None:
        try:
            report = at.type(health)
        except Failure as failure:
            report = str(failure)
        expect_mention(report, *symptoms, "not healthy")

    eventually(check, at.node)


def lose_4_and_5(site: Site, orders: Topic, health: str) -> None:
    """The first two partitions stop, and the third is still served."""
    site.cut_power(4, 5)
    eventually(lambda: expect(orders.column(site[1], "leader")[:2], [None, None]), site[1].node)
    await_symptom(site[1], health, "fenced nodes (2): 4, 5", "partitions without a working leader")
    orders.check(site[1], 2)


def voters(at: Machine) -> list[int]:
    return sorted(at.ask("millrace cluster info")["voters"])


def one_partition(_page: Runbook, site: Site, orders: Topic, health: str) -> Iterator[str]:
    place(site, orders, "4,5,1", "4,5,1", "1,2,3")
    orders.write(site[1], "first")
    lose_4_and_5(site, orders, health)
    elect = Runbook("docs/reference/recovery.md").take("One partition")
    expect_mention(site[1].type(elect), "Successfully completed", "orders-0")
    orders.write(site[2], "elected", 0)
    orders.check(site[3], 0)
    expect(orders.column(site[1], "leader")[1], None)
    yield "Kafka's unclean election continues one partition, and its neighbour stays offline"

    site.start([4, 5])
    orders.write(site[4], "returned")
    orders.check(site[5])
    yield "the nodes return, and both partitions have all their records"


def lost_nodes(page: Runbook, site: Site, orders: Topic, health: str) -> Iterator[str]:
    dry_run, recover, wait = (page.take("Lost nodes") for _ in range(3))
    place(site, orders, "4,5,1", "5,2,4", "4,2,3")
    orders.consume_in_group(site[1])
    unread = orders.write(site[1], "unread")
    expect_failure("is alive", lambda: site[1].type(recover))
    expect(voters(site[1]), [1, 2, 4])
    lose_4_and_5(site, orders, health)
    ends = [f"from offset {len(records)} on" for records in orders.records[:2]]
    expect_mention(site[1].type(dry_run), *ends)
    expect((orders.column(site[1], "leader")[:2], voters(site[1])), ([None, None], [1, 2, 4]))
    yield "live nodes cannot be given up, and the plan for lost ones changes nothing"

    site[1].type(recover)
    site[1].type(wait)
    expect(voters(site[1]), [1, 2, 3])
    expect([sorted(nodes) for nodes in orders.column(site[1], "in_sync")], [[1, 2, 3]] * 3)
    site[2].type(recover)
    unread += orders.write(site[2], "recovered")
    orders.check(site[3])
    expect(set(unread.split()) - set(orders.consume_in_group(site[3]).split()), set())
    yield "the recovery keeps every record, restores the replicas and the voters, and can be repeated"

    for returned in (site[4], site[5]):
        returned.start()
        expect(returned.node.wait(TIMEOUT_S), 1)
        expect_mention(returned.log(), "expelled")
    site[1].type(health)
    yield "a lost voter and a lost broker are rejected when they return"


def lost_majority(page: Runbook, site: Site, orders: Topic, health: str) -> Iterator[str]:
    survivor = site[1]
    recover = page.take("A lost majority").replace("/var/lib/millrace", str(WORK / survivor.name))
    expect_failure("is alive", lambda: survivor.type(recover))
    scratch = Topic(survivor, "scratch", 1, "--config min.insync.replicas=3")
    scratch.write(survivor, "first")
    orders.write(survivor, "last")
    site.cut_power(2, 3)
    await_symptom(survivor, health, "no majority of the metadata voters responds")
    survivor.type(recover)
    await_symptom(survivor, health, "orders needs 3", "scratch needs 3")
    expect(voters(survivor), [1])
    orders.check(survivor)
    orders.write(survivor, "alone")
    yield "one survivor of three continues with every record, and health reports the missing replicas"

    survivor.type(f"millrace topic alter {scratch.name} --replication 1")
    site.grow([6, 7], voters=[1, 6, 7])
    expect(voters(survivor), [1, 6, 7])
    expect([sorted(nodes) for nodes in orders.column(survivor, "in_sync")], [[1, 6, 7]] * 3)
    expect(scratch.column(survivor, "replicas"), [[1]])
    orders.write(site[6], "grown")
    orders.check(site[7])
    scratch.check(site[7])
    yield "new nodes become voters, and topics regain their replicas unless they were set lower"
