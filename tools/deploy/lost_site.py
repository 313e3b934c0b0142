"""The recovery suite's losses of a whole cluster: a mirror takes over and hands back, and a backup is restored."""

import secrets
from collections.abc import Iterator

from guide import Runbook
from host import WORK, eventually, expect, expect_failure, expect_mention, expect_records
from machines import Machine, Site, World
from trading import Topic, check_access, check_settings, create_settings, create_user, register_schema, settings

THREE = [1, 2, 3]


def words(table: str) -> str:
    return " ".join(table.split())


def offsets(at: Machine) -> object:
    return at.ask("millrace group describe trading")["offsets"]


def await_mirror(source: Machine, mirror: Machine, orders: Topic) -> None:
    """Waits until the mirror has the records, settings and group offsets, and checks that it is read-only."""

    def check() -> None:
        orders.check(mirror)
        check_settings(mirror, settings(source))
        expect(offsets(mirror), offsets(source))

    eventually(check, mirror.node)
    expect_failure("read-only", lambda: mirror.output("millrace produce orders", "rejected\n"))


def promote_and_return(page: Runbook, world: World) -> Iterator[str]:
    first, second = (Site(world, name, 3, THREE) for name in ("dc1", "dc2"))
    dc1, dc2 = first[1], second[1]
    orders = Topic(dc1, "orders", 2)
    create_settings(dc1)
    create_user(dc2)
    orders.write(dc1, "first")
    orders.consume_in_group(dc1)
    unread = orders.write(dc1, "unread")
    dc2.type("millrace link create dc1 --source dc1:9092 --topics '*' --copy acls,roles,quotas,schemas")
    await_mirror(dc1, dc2, orders)
    before = settings(dc1)
    second.cut_power()
    uncopied = orders.write(dc1, "uncopied", 0)
    first.cut_power()
    second.start(THREE)

    dc2.type(page.take("Promote a mirror"))
    orders.give_up("uncopied")
    unread += orders.write(dc2, "promoted")
    orders.check(dc2)
    expect_records(orders.consume_in_group(dc2), unread)
    check_settings(dc2, before)
    check_access(dc2, orders)
    yield "a promoted mirror has the copied records, group offsets, access rules and schemas, and accepts writes"

    register_schema(dc2, "refund")
    dc2.type("millrace acl add --allow User:bob --producer --topic orders")
    first.start(THREE)
    dry_run, reverse, promote, reverse_again = (page.take("Return to the first site") for _ in range(4))
    expect_mention(words(dc1.type(dry_run)), "orders 0 20 29")
    expect(dc1.output("millrace consume orders --partition 0 --from 20 --format '%s\\n'"), uncopied)
    dc1.type(reverse)
    await_mirror(dc2, dc1, orders)
    yield "the first site lists the records that were never copied, discards them, and catches up"

    unread = orders.write(dc2, "last")
    before = settings(dc2)
    dc1.type(promote)
    dc1.type(reverse_again)
    unread += orders.write(dc1, "returned")
    orders.check(dc1)
    expect_records(orders.consume_in_group(dc1), unread)
    check_settings(dc1, before)
    check_access(dc1, orders)
    register_schema(dc1, "invoice")
    await_mirror(dc1, dc2, orders)
    for machine in (dc1, dc2):
        machine.type("millrace cluster health --wait 60")
    yield "the first site takes over without a gap or a repeat, and the second mirrors it again"
    first.cut_power()
    second.cut_power()


def restore(page: Runbook, world: World) -> Iterator[str]:
    store = WORK / "store"
    store.mkdir()
    properties = (
        "remote.log.storage.system.enable=true\n"
        f"millrace.remote.url=file://{store}\n"
        f"millrace.backup.secrets.key={secrets.token_hex(32)}\n"
    )
    lost = Site(world, "lost", 3, THREE, properties)
    old = lost[1]
    # So long that only `backup now` uploads.
    old.type("millrace cluster config set millrace.backup.interval.ms=86400000")
    orders = Topic(old, "orders", 2, "--config retention.ms=123456789")
    positions = Topic(old, "positions", 1, "--config cleanup.policy=compact")
    scratch = Topic(old, "scratch", 1, "--config millrace.backup.interval.ms=-1")
    create_settings(old)
    orders.write(old, "first")
    orders.consume_in_group(old)
    unread = orders.write(old, "unread")
    positions.write(old, "first")
    scratch.write(old, "exempt")
    before = settings(old)
    old.type("millrace backup now")
    orders.write(old, "late", 0)
    expect_mention(words(old.type(page.take("A lost site"))), "orders backup 10", "positions backup 0", "scratch none")
    verify, dry_run, load = (page.take("Restore from the object store") for _ in range(3))
    missing = "orders-0: offsets 20 to 29 were not uploaded"
    # The store learns of the new end offsets with the next catalog.
    eventually(lambda: expect_mention(old.type(verify), missing), old.node)
    lost.cut_power()
    orders.give_up("late")
    scratch.give_up("exempt")

    new = Site(world, "new", 3, THREE, properties)[1]
    expect_mention(new.type(verify), "found 0 loss")
    expect_mention(new.type(dry_run), "orders", "positions")
    expect(new.ask("millrace topic list"), [])
    yield "the backup's status shows what a restore would lack, and checking the store and the plan changes nothing"

    expect_mention(new.type(load), missing)
    new.type("millrace cluster health --wait 60")
    for topic in (orders, positions, scratch):
        topic.check(new)
    expect(new.ask("millrace topic describe orders")["configs"]["retention.ms"], "123456789")
    unread += orders.write(new, "restored")
    expect_records(orders.consume_in_group(new), unread)
    check_settings(new, before)
    check_access(new, orders)
    yield "a new cluster gets the uploaded records, configs, group offsets, user, access rules and schemas"
