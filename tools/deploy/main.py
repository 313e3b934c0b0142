"""Runs one suite inside the namespaces that `run` has made, and counts its checks."""

import importlib
import os
import sys
import traceback

from cgroups import mount_own_view
from host import WORK, run, sh


def main() -> int:
    if os.getpid() != 1:
        sys.exit("start this through tools/deploy/run; it changes mounts and the network")
    sh("ip link set lo up && hostname localhost && mount -t tmpfs run /run")
    if os.environ.get("OWN_CGROUPS"):
        mount_own_view()
    os.chdir(WORK)
    passed = 0
    try:
        # A suite yields the name of each check that it has passed. Later ones build on it.
        for check in importlib.import_module(sys.argv[1]).checks():
            print("ok    ", check, flush=True)
            passed += 1
    except Exception as error:  # noqa: BLE001 (any error fails the suite, and is printed with the logs)
        for log in sorted(WORK.glob("*.log")):
            print(f"-- {log.name}\n{run('tail', '-n', '15', log)}")
        traceback.print_exc(file=sys.stdout)
        print(f"FAILED: {error}\n{passed} passed, 1 failed")
        return 1
    print(f"{passed} passed, 0 failed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
