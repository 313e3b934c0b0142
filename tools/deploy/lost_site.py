"""The recovery suite's losses of a whole cluster: a mirror takes over and hands back, and a backup is restored."""

from collections.abc import Iterator
from pathlib import Path

from containers import Network
from guide import Runbook
from host import eventually, expect, expect_failure, expect_mention, expect_records
from procedures import follow, words
from remote_hosts import RemoteHost
from secured_cluster import SecuredCluster, Site
from trading import (
    DAILY_BACKUP,
    STORE,
    Topic,
    address,
    await_commit,
    backup_settings,
    check_access,
    check_settings,
    create_settings,
    new_site,
    register_schema,
    settings,
    start_traffic,
)

RESTORE = "Restore from the object store"
SECOND_SITE = ("host-x", "host-y", "host-z")


def offsets(at: Site) -> object:
    return at.ask("millrace group describe trading")["offsets"]


def await_mirror(source: Site, mirror: Site, orders: Topic) -> None:
    """Waits until the mirror has the records, settings and group offsets, and checks that it is read-only."""

    def check() -> None:
        orders.check(mirror)
        check_settings(mirror, settings(source))
        expect(offsets(mirror), offsets(source))

    eventually(check, mirror[1].node)
    expect_failure("read-only", lambda: mirror.output("millrace produce orders", "rejected\n"))


def mirror(page: Runbook, network: Network) -> Iterator[str]:
    dc1 = new_site(network, name="dc1")
    dc2 = new_site(network, SECOND_SITE, name="dc2", options="--from dc1")
    orders, traffic = Topic(dc1, "orders", 2), start_traffic(dc1, "payments")
    create_settings(dc1)
    orders.write(dc1, "first")
    orders.consume_in_group(dc1)
    unread = orders.write(dc1, "unread")
    copied = traffic.acknowledged()
    dc2.type("millrace link create dc1 --source-profile dc1 --topics '*' --copy acls,roles,quotas,schemas")
    await_mirror(dc1, dc2, orders)
    before = settings(dc1)
    dc2.cut_power()
    uncopied = orders.write(dc1, "uncopied", 0)
    traffic.await_delivery()
    dc1.cut_power()
    traffic.kill_producer()
    traffic.kill_consumer()
    dc2.boot()

    follow(dc2, page, "Promote a mirror", options="--yes")
    orders.give_up("uncopied")
    unread += orders.write(dc2, "promoted")
    orders.check(dc2)
    expect_records(orders.consume_in_group(dc2), unread)
    check_settings(dc2, before)
    check_access(dc2, orders)
    yield "a promoted mirror has the copied records, group offsets, access rules and schemas, and accepts writes"

    traffic.move_to(address(dc2))
    traffic.resume(copied)
    yield "the clients change only their address, and their group skips nothing"

    register_schema(dc2, "refund")
    dc2.type("millrace acl add --allow User:bob --producer --topic orders")
    dc1.boot()
    dry_run, reverse, promote, reverse_again = (page.take("Return to the first site") for _ in range(4))
    expect_mention(words(dc1.type(dry_run)), "orders 0 20 29")
    expect(dc1.output("millrace consume orders --partition 0 --from 20 --format '%s\\n'"), uncopied)
    dc1.type(f"{reverse} --yes")
    await_mirror(dc2, dc1, orders)
    yield "the first site lists the records that were never copied, discards them, and catches up"

    unread = orders.write(dc2, "last")
    before = settings(dc2)
    traffic.finish()
    delivered = len(traffic.consumed())
    dc1.type(f"{promote} --yes")
    dc1.type(f"{reverse_again} --yes")
    traffic.move_to(address(dc1))
    traffic.resume(traffic.sent_ends())
    traffic.expect_no_repeats(traffic.sent_ends(), delivered)
    unread += orders.write(dc1, "returned")
    orders.check(dc1)
    expect_records(orders.consume_in_group(dc1), unread)
    check_settings(dc1, before)
    check_access(dc1, orders)
    register_schema(dc1, "invoice")
    await_mirror(dc1, dc2, orders)
    traffic.finish()
    for site in (dc1, dc2):
        site.type("millrace cluster health --wait 60")
    yield "the first site takes over without a gap or a repeat, and the second mirrors it again"
    dc1.discard()
    dc2.discard()


def restore(page: Runbook, network: Network) -> Iterator[str]:
    old = new_site(network, settings=backup_settings())
    old.type(f"millrace cluster config set {DAILY_BACKUP}")
    orders = Topic(old, "orders", 2, "--config retention.ms=123456789")
    positions = Topic(old, "positions", 1, "--config cleanup.policy=compact")
    scratch = Topic(old, "scratch", 1, "--config millrace.backup.interval.ms=-1")
    traffic = start_traffic(old, "payments")
    create_settings(old)
    orders.write(old, "first")
    orders.consume_in_group(old)
    unread = orders.write(old, "unread")
    positions.write(old, "first")
    scratch.write(old, "exempt")
    before, committed, uploaded = settings(old), await_commit(old, traffic), traffic.acknowledged()
    old.type("millrace backup now")
    orders.write(old, "late", 0)
    expect_mention(words(follow(old, page, "A lost site")), "orders backup 10", "positions backup 0", "scratch none")
    missing = "orders-0: offsets 20 to 29 were not uploaded"
    # The store learns of the new end offsets with the next restore point.
    eventually(lambda: expect_mention(old.type(f"millrace restore {STORE} --verify"), missing), old[1].node)
    old.cut_power()
    traffic.kill_producer()
    traffic.kill_consumer()
    orders.give_up("late")
    scratch.give_up("exempt")

    follow(old, page, RESTORE, "cluster init")
    new = SecuredCluster([RemoteHost(network, name) for name in SECOND_SITE], Path("site2"))
    follow(new, page, RESTORE, "profile set")
    follow(new, page, RESTORE, "--wait")
    expect_mention(follow(new, page, RESTORE, "--verify"), "found 0 loss")
    expect_mention(follow(new, page, RESTORE, "--dry-run"), "orders", "positions")
    expect(new.ask("millrace topic list"), [])
    yield "the backup's status shows what a restore would lack, and checking the store and the plan changes nothing"

    expect_mention(follow(new, page, RESTORE, "millrace restore"), missing)
    new.type("millrace cluster health --wait 60")
    for topic in (orders, positions, scratch):
        topic.check(new)
    expect(new.ask("millrace topic describe orders")["configs"]["retention.ms"], "123456789")
    unread += orders.write(new, "restored")
    expect_records(orders.consume_in_group(new), unread)
    check_settings(new, before)
    check_access(new, orders)
    yield "a new cluster gets the uploaded records, configs, group offsets, user, access rules and schemas"

    delivered = len(traffic.consumed())
    traffic.move_to(address(new))
    traffic.resume(uploaded)
    traffic.expect_no_repeats(committed, delivered)
    traffic.finish()
    yield "the clients change only their address; their group skips nothing, and repeats nothing from before the backup"
    old.discard()
    new.discard()
