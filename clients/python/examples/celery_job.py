"""A Celery job that runs once a minute, however many schedulers there are.

It needs `pip install celery`, and a broker at CELERY_BROKER_URL. Run this on several machines:

    celery -A celery_job worker --beat
"""

import os

from celery import Celery
from celery.schedules import crontab

import fencepost

# Longer than the difference between the clocks plus the delay in the broker's queue, and shorter
# than the period by as much.
AT_LEAST = float(os.environ.get("AT_LEAST", "30"))

app = Celery("celery_job")
app.conf.beat_schedule = {"report": {"task": "celery_job.report", "schedule": crontab()}}
client = fencepost.Client()


@app.task
@client.locked("jobs/report", at_least=AT_LEAST, at_most=600, skip_if_busy=True)
def report() -> int:
    lease = fencepost.current_lease()
    print("writing the report with token", lease.token)
    return lease.token
