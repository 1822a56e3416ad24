from celery import Celery

app = Celery("archive", broker="redis://redis")
app.autodiscover_tasks()
