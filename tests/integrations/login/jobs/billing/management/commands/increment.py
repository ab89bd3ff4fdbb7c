import os

from django.core.management import BaseCommand
from django.db import connection


class Command(BaseCommand):
    def handle(self, **_):
        job = int(os.environ["JOB"])
        with connection.cursor() as cursor:
            cursor.execute("SELECT n + slow(%s) FROM counter", [job])
            cursor.execute("CALL store(%s, %s)", [job, cursor.fetchone()[0] + 1])
