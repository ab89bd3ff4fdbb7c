"""A browser for Django's pages, and a holder that writes while they are open."""

from contextlib import contextmanager
from html.parser import HTMLParser

import django_bank
from django.contrib.auth.models import User
from django.test import Client
from fencepost.guard.django import fenced
from fencepost.testing import MemoryCluster

django_bank.client = MemoryCluster.isolated().client()


@contextmanager
def holder(resource):
    with django_bank.client.hold(resource) as lease, fenced(lease):
        yield


def clerk():
    browser = Client()
    browser.force_login(User.objects.create_superuser("clerk", password="test"))
    return browser


class Page(HTMLParser):
    """Opens a page, and keeps the values that its form would send."""

    def __init__(self, browser, url):
        super().__init__()
        self.browser, self.url, self.values = browser, url, {}
        response = browser.get(url)
        assert response.status_code == 200, response
        self.feed(response.content.decode())

    def handle_starttag(self, tag, attrs):
        attrs = {"type": "text"} | dict(attrs)
        if tag == "select":
            self.selected = self.values[attrs["name"]] = []
        elif tag == "option" and "selected" in attrs:
            self.selected.append(attrs["value"])
        elif tag == "input" and attrs["type"] == "checkbox":
            if "checked" in attrs:
                self.values[attrs["name"]] = "on"
        elif tag == "input" and attrs["type"] != "submit" and "name" in attrs:
            self.values[attrs["name"]] = attrs.get("value", "")

    def post(self, changes):
        """Presses "Save", unless `changes` has another button. Without a button, Django would run the page's action."""
        button = {} if changes.keys() & {"index", "_saveasnew"} else {"_save": ""}
        return self.browser.post(self.url, self.values | button | changes)

    def save(self, changes):
        response = self.post(changes)
        assert response.status_code == 302, response.content.decode()

    def assert_refused(self, changes):
        """The clerk also tries again, on the page that shows the error."""
        for _ in range(2):
            text = self.post(changes).content.decode()
            assert "has changed" in text, text
            self.feed(text)
