"""The backup suite's restores into the running cluster: earlier states of a topic, and deleted topics."""

import json
import re
from collections.abc import Iterator
from datetime import datetime, timedelta

from containers import Network
from guide import Runbook
from host import eventually, expect, expect_mention, run
from procedures import expect_no_warning, expect_sample, follow, rejection
from secured_cluster import Site
from trading import (
    DAILY_BACKUP,
    STORE,
    Topic,
    await_commit,
    back_up,
    backup_settings,
    new_site,
    start_traffic,
    store_of,
)

UNDO = "Undo the deletion of a topic"
RUNNING = "If clients are running"


def complete_points(site: Site) -> list[str]:
    return [point["time"] for point in site.ask("millrace backup list")["points"] if point["complete"]]


def restore_points(page: Runbook, network: Network) -> Iterator[str]:
    site = new_site(network, settings=[*backup_settings(), DAILY_BACKUP])
    orders, traffic = Topic(site, "orders", 1), start_traffic(site, "payments")
    early = orders.write(site, "early")
    in_an_hour_ms = int((datetime.now() + timedelta(hours=1)).timestamp() * 1000)
    site.output("millrace produce orders --input json", json.dumps({"value": "future", "timestamp": in_an_hour_ms}))
    orders.records[0].append("future")
    orders.write(site, "last")
    at_least = traffic.acknowledged()
    point = back_up(site)
    at_most = traffic.sent_ends()
    site.output("millrace produce orders", "later\n")
    site.type(f"millrace topic trim orders --before {len(orders.records[0]) + 1} --yes")
    back_up(site)
    expect_no_warning(follow(site, page, "Restore to a point in time", time=point))
    orders.check(site, suffix=".then")
    yield "a restore point gives exactly its records, despite a timestamp from the future and a later trim"

    expect_no_warning(site.type(f"millrace restore {STORE} --topic payments --suffix .then --until {point}"))
    site.type("millrace acl add --allow User:shop --operation read --topic payments.then")
    ends = traffic.check_stored(at_least, ".then")
    expect([min(pair) for pair in zip(ends, at_most)], ends)
    yield "a point of a topic in use has every record that was acknowledged before it, and none that was sent after it"

    other_time = (datetime.fromisoformat(point) + timedelta(milliseconds=1)).isoformat(timespec="milliseconds")
    follow(site, page, "Any other time", time=other_time.replace("+00:00", "Z"))
    expect(site.output("millrace consume orders.noon --format '%s\\n'"), early)
    yield "any other time cuts by the timestamps, and the report names what is left out"

    expect(point in complete_points(site), True)
    follow(site, page, "Erase deleted records", "purge", "--yes")
    eventually(lambda: expect(point in complete_points(site), False), site[1].node)
    expect_mention(rejection(site, f"millrace restore {STORE} --topic orders --suffix .gone --until {point}"), "orders")
    expect("orders.gone" in site.type("millrace topic list"), False)
    back_up(site)
    site.output("millrace produce orders", "newest\n")
    listing = page.take("Restore points", "backup list")
    eventually(lambda: expect_sample(listing, site.type(listing)), site[1].node)
    expect_mention(follow(site, page, "Restore points", "--list"), point, "lost: orders")
    yield "after a purge, both lists show the point as incomplete, and its restore changes nothing"

    traffic.finish()
    traffic.expect_no_repeats(traffic.sent_ends())
    yield "the running group has skipped and repeated nothing"
    site.discard()


def undo_deletion(page: Runbook, network: Network) -> Iterator[str]:
    site = new_site(network, settings=[*backup_settings(), DAILY_BACKUP])
    bystander = start_traffic(site, "payments")
    for scenario in (undo_beside_clients, undo_after_reuse, delete_without_store):
        yield from scenario(page, site)
    bystander.finish()
    bystander.expect_no_repeats(bystander.sent_ends())
    yield "the group of another topic has skipped and repeated nothing"
    site.discard()


def undo_beside_clients(page: Runbook, site: Site) -> Iterator[str]:
    traffic = start_traffic(site, "orders", group="billing")
    committed = await_commit(site, traffic)
    site.type("millrace topic delete orders --yes")
    traffic.kill_producer()
    expect_mention(follow(site, page, UNDO, "backup list"), "orders")
    expect_mention(follow(site, page, UNDO, "restore"), "billing")
    traffic.check_stored(traffic.acknowledged())
    yield "a topic that is deleted under load returns with every acknowledged record, beside its running group"

    traffic.stop_consumer()
    delivered = len(traffic.consumed())
    follow(site, page, RUNNING, "--group")
    traffic.resume(traffic.acknowledged())
    traffic.finish()
    traffic.expect_no_repeats(committed, delivered)
    yield "the stopped group gets its offsets back, and skips nothing"
    site.type("millrace topic delete orders --yes")
    site.type("millrace backup purge orders --all --yes")


def undo_after_reuse(page: Runbook, site: Site) -> Iterator[str]:
    deleted = Topic(site, "orders", 2)
    deleted.write(site, "first")
    deleted.consume_in_group(site)
    unread = deleted.write(site, "unread")
    site.type("millrace topic delete orders --yes")
    traffic = start_traffic(site, "orders", group="billing")
    advice = rejection(site, f"millrace restore {STORE} --topic orders")
    expect_no_warning(follow(site, page, RUNNING, "--deleted"))
    deleted.check(site, suffix=".old")
    traffic.finish()
    traffic.expect_no_repeats(traffic.sent_ends())
    yield "a deleted topic returns beside a new topic of its name, whose clients keep running"

    for command in re.findall(r"(?m)^ +(millrace .*)", advice):
        if "--suffix .old" not in command:
            site.type(f"{command} --yes")
    deleted.check(site)
    expect(sorted(deleted.consume_in_group(site).split()), sorted(unread.split()))
    site.type("millrace acl add --allow User:shop --operation read --topic orders.new")
    traffic.check_stored(traffic.sent_ends(), ".new")
    yield "the printed commands give the deleted topic its name and offsets back, and keep the new topic's records"


def delete_without_store(page: Runbook, site: Site) -> Iterator[str]:
    site.output("millrace produce orders", "never uploaded\n")
    run("chmod", "0", store_of(site))
    follow(site, page, UNDO, "topic delete", "--yes")
    run("chmod", "700", store_of(site))
    eventually(lambda: expect_mention(site.type("millrace backup list"), "were not uploaded"), site[1].node)
    yield "while the store is down, a deletion succeeds and reports its loss"
