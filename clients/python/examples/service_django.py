"""A Django service whose writes are fenced transactions: PUT and GET of /values/{resource}.

It needs `pip install django waitress 'psycopg[binary,pool]'`, and PostgreSQL at DATABASE_URL. It
listens on PORT (default: 8080; 0: any free port), and accepts the tokens of the issuer prod.
"""

import logging
import os
import sys

import waitress
from django.conf import settings
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.db import connection, models
from django.http import HttpResponse
from django.shortcuts import get_object_or_404
from django.urls import path
from django.views import View
from psycopg.conninfo import conninfo_to_dict

from fencepost.guard import fence_of
from fencepost.guard.django import fenced

url = os.environ.get("DATABASE_URL") or sys.exit("Set DATABASE_URL to a PostgreSQL database.")
options = conninfo_to_dict(url)
# Lets PostgreSQL end the transaction of a frozen holder, which would block the next one.
options["options"] = f"-c idle_in_transaction_session_timeout=30s {options.get('options', '')}"
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1", "localhost"],
    ROOT_URLCONF=__name__,
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "NAME": options.pop("dbname", "postgres"),
            "OPTIONS": {**options, "pool": True},
        }
    },
    INSTALLED_APPS=["fencepost.guard.django"],
    MIDDLEWARE=["fencepost.guard.django.FencingMiddleware"],
    FENCING_MIDDLEWARE={
        "resource_of": lambda request: request.resolver_match.kwargs["resource"],
        "issuer": "prod",
    },
)
app = get_wsgi_application()


class Value(models.Model):
    resource = models.TextField(primary_key=True)
    value = models.BinaryField()

    class Meta:
        app_label = "django"
        db_table = "django_values"


class ValueView(View):
    def put(self, request, resource):
        value = Value(resource=resource, value=request.body)
        # If the token is stale, this raises, and the middleware answers 409.
        with fenced(fence_of(request)):
            value.save()
        return HttpResponse(status=204)

    def get(self, request, resource):
        value = get_object_or_404(Value, resource=resource).value
        return HttpResponse(value, content_type="application/octet-stream")


urlpatterns = [path("values/<path:resource>", ValueView.as_view())]

if __name__ == "__main__":
    logging.getLogger("waitress.queue").setLevel(logging.ERROR)  # It logs each request that waits.
    call_command("migrate", verbosity=0)
    # In a project, the model has a migration, too.
    if Value._meta.db_table not in connection.introspection.table_names():
        with connection.schema_editor() as editor:
            editor.create_model(Value)
    connection.close()
    server = waitress.create_server(app, host="127.0.0.1", port=int(os.environ.get("PORT", "8080")))
    print(f"listening on 127.0.0.1:{server.effective_port}", flush=True)
    server.run()
