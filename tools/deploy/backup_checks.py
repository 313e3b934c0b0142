"""The backup suite's checks of a backup, its repair, and the restore that the checks promise."""

from collections.abc import Iterator
from pathlib import Path

from containers import Network
from disk_repairs import corrupt
from guide import Runbook
from host import WORK, eventually, expect, expect_mention, expect_records, run
from lost_site import SECOND_SITE
from procedures import expect_no_warning, expect_sample, follow, rejection
from remote_hosts import RemoteHost
from secured_cluster import SecuredCluster, Site, new_store
from trading import (
    DAILY_BACKUP,
    Topic,
    await_commit,
    back_up,
    backup_settings,
    check_access,
    check_settings,
    create_settings,
    new_site,
    settings,
    start_traffic,
    store_of,
)

VERIFY = "Would a restore succeed?"
UPLOAD = "Upload everything now"


def lacking(site: Site, topic: str) -> object:
    return {row["name"]: row["lacking_offsets"] for row in site.ask("millrace backup status")["topics"]}[topic]


def objects_with(site: Site, value: str) -> list[Path]:
    """The cluster may delete objects meanwhile, which grep reports as an error."""
    return [Path(name) for name in site.output(f"grep -rlsF {value} {store_of(site)} || true").split()]


def check_backup(page: Runbook, network: Network) -> Iterator[str]:
    key = page.take("Secrets").replace("<64 hexadecimal digits>", run("openssl", "rand", "-hex", "32").strip())
    site = new_site(network, settings=[*new_store(), key])
    orders, positions = Topic(site, "orders", 1), Topic(site, "positions", 1, "--config cleanup.policy=compact")
    scratch = Topic(site, "scratch", 1, "--config millrace.backup.interval.ms=-1")
    traffic = start_traffic(site, "payments")
    follow(site, page, "Turn backups on", "cluster config")
    follow(site, page, "Turn backups on", "topic alter")
    positions.write(site, "positions")
    eventually(lambda: expect(lacking(site, "positions"), 0), site[1].node)
    orders.write(site, "orders")
    scratch.write(site, "scratch")
    back_up(site, page.take(UPLOAD))
    follow(site, page, "What would a restore lack?")
    expect((lacking(site, "orders"), site.ask("millrace backup status")["secrets"]), (0, "encrypted"))
    yield "a topic is uploaded after its interval, and the others, with the secrets, by backup now"

    verify = page.take(VERIFY, "--verify")
    site.type(verify)
    [segment] = objects_with(site, "orders-0-9")
    corrupt(segment, 100)
    expect_mention(rejection(site, verify), "orders-0")
    run("mv", segment, WORK / "corrupt-object")
    follow(site, page, VERIFY, "backup now")
    site.type(verify)
    yield "a corrupt object fails the verification, and is uploaded again once it is moved away"

    follow(site, page, "Turn a backup off", options="--yes")
    eventually(lambda: expect(objects_with(site, "positions-0-9"), []), site[1].node)
    positions.check(site)
    yield "a backup that is turned off is deleted, and its topic keeps its records"

    yield from unreadable_records(page, site)
    traffic.finish()
    yield "all records of the clients are stored once"
    site.discard()


def unreadable_records(page: Runbook, site: Site) -> Iterator[str]:
    site.type("millrace topic delete orders --yes")
    orders = Topic(site, "orders", 1, f"--replication 1 --config {DAILY_BACKUP}")
    site.type("millrace partition move orders 0 --to 1")
    # The first records of a partition are uploaded at once.
    orders.write(site, "first")
    back_up(site)
    orders.write(site, "unreadable")
    orders.write(site, "readable")
    # A running node would upload the records from its cache.
    site[1].stop()
    [segment] = site[1].root.glob("var/lib/millrace/orders-0/*.log")
    corrupt(segment, segment.read_bytes().index(b"unreadable"))
    site[1].start()
    site[1].type("curl -sf --retry 600 --retry-all-errors --retry-delay 1 http://127.0.0.1:9644/ready")
    command = page.take(UPLOAD)
    printed = expect_sample(command, rejection(site, command))
    expect(lacking(site, "orders"), 10)
    site.await_problem("incomplete-uploads")
    site.type(f"{printed.split('`')[-2]} --yes")
    back_up(site)
    site.await_health()
    yield "unreadable records fail backup now and health, until the printed command has deleted them"


def whole_site(_page: Runbook, network: Network) -> Iterator[str]:
    old = new_site(network, settings=[*backup_settings(), DAILY_BACKUP, "min.insync.replicas=3"])
    orders, traffic = Topic(old, "orders", 2), start_traffic(old, "payments")
    create_settings(old)
    orders.write(old, "first")
    orders.consume_in_group(old)
    unread, before = orders.write(old, "unread"), settings(old)
    configs = old.ask("millrace topic describe orders")["configs"]
    await_commit(old, traffic)
    traffic.finish()
    back_up(old)
    old.cut_power()

    old.type(f"millrace cluster init {' '.join(SECOND_SITE)} --dir site2 --from {old.folder}")
    new = SecuredCluster([RemoteHost(network, name) for name in SECOND_SITE], Path("site2"))
    new.type("scp -r site2/admin/client.properties root@host-x:")
    options = "--server-config /etc/millrace/server.properties --command-config client.properties"
    expect_no_warning(new[1].type(f"millrace restore {options} --bootstrap host-x:9092"))
    orders.check(new)
    expect_records(orders.consume_in_group(new), unread)
    expect(new.ask("millrace topic describe orders")["configs"], configs)
    check_settings(new, before)
    check_access(new, orders)
    traffic.move_to("host-x:9092")
    traffic.resume(traffic.sent_ends())
    traffic.finish()
    traffic.expect_no_repeats(traffic.sent_ends())
    yield "a whole restore, run on a host, prints no warning, and the clients continue without a gap or a repeat"
    old.discard()
    new.discard()
