import os
from urllib.parse import urlsplit

from django.conf import settings
from django.core.management import execute_from_command_line

url = urlsplit(os.environ["DATABASE_URL"])
database = {"USER": url.username, "PASSWORD": url.password, "HOST": url.hostname, "PORT": url.port, "NAME": url.path[1:]}
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}}, INSTALLED_APPS=["billing"])
execute_from_command_line()
