"""A Django management command that runs once at a time, whoever starts it.

Save it as `management/commands/close_month.py` of an application, and run `manage.py close_month`.
Views that open the same folder share its locks and values.
"""

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError

import zlayer_native as zl
from zlayer_native import blocking


class Command(BaseCommand):
    """`manage.py close_month`."""

    help = "Close the month, unless another process is closing it."

    def handle(self, *args: object, **options: object) -> str:
        """Run under the lock, or say who holds it."""
        with blocking.Cluster.open(data_dir=settings.BASE_DIR / "data") as cluster:
            try:
                with cluster.lock("close-month", ttl=30, wait=0):
                    # Your work goes here. Its writes are refused if the lock is lost.
                    return f"closed month {cluster.values.increment('closed-months')}"
            except zl.LockTimeout as held:
                raise CommandError(f"already running in {held.owner}") from None
