"""Runs the commands of docs/operate/backup.md, as written, while clients run."""

from collections.abc import Iterator

from backup_checks import check_backup, whole_site
from backup_restores import restore_points, undo_deletion
from procedures import run_parts


def checks() -> Iterator[str]:
    return run_parts("docs/operate/backup.md", "BACKUP_PARTS", check_backup, whole_site, restore_points, undo_deletion)
