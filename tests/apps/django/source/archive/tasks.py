import time

from celery import shared_task

from .models import Export


@shared_task
def run_export(key: int) -> None:
    Export.objects.filter(pk=key).update(state="started")
    time.sleep(3)
    Export.objects.filter(pk=key).update(state="done")
