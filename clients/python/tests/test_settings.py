import math
import os
import socket
from datetime import timedelta
from typing import Any

import pytest

from fencepost import CallFailedError, Client, InvalidArgumentError, _settings


@pytest.mark.parametrize(
    ("field", "value"),
    [
        *[("resource", name) for name in ["", "x" * 161, " x", "a\nb", "\ud800", b"x", None]],
        *[("ttl", ttl) for ttl in [0.099, 86_401, math.nan, "30", timedelta(days=2)]],
        *[("wait", wait) for wait in [-1, math.inf, True, None]],
    ],
)
def test_invalid_hold_names_the_field(field, value):
    with pytest.raises(InvalidArgumentError) as raised:
        Client().hold(**{"resource": "r", field: value})
    assert raised.value.field == field


@pytest.mark.parametrize(
    ("field", "value"),
    [
        *[("endpoints", text) for text in ["", [], 7100, "a", "a:0", "a:65536", "https://a:1"]],
        ("timeout", 0),
        ("cluster_id", "abc"),
        ("holder", "x" * 81),
        ("follow_members", "no"),
        ("ca", os.devnull),
        ("ca", "a\0b"),
        ("key", 3),
    ],
)
def test_invalid_setting_names_the_field(field, value):
    with pytest.raises(InvalidArgumentError) as raised:
        Client(**{field: value})
    assert raised.value.field == field


def test_variables_are_read_as_people_type_them(monkeypatch):
    monkeypatch.setenv("FENCEPOST_ENDPOINTS", "a:1, http://b:2/ ,[::1]:3,a:1,\n")
    monkeypatch.setenv("FENCEPOST_TIMEOUT", "1 minute 500ms")
    assert _settings.endpoints(None) == ["a:1", "b:2", "[::1]:3"]
    assert _settings.timeout(None) == 60.5
    assert _settings.timeout(2) == 2


@pytest.mark.parametrize("name", ["FENCEPOST_ENDPOINTS", "FENCEPOST_TIMEOUT"])
def test_errors_hide_a_misplaced_token(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.setenv(name, "fencepost_" + "5e" * 32)
    with pytest.raises(InvalidArgumentError, match="<hidden>"):
        Client()


@pytest.mark.parametrize(
    ("field", "limits"),
    [
        *[("at_least", {"at_least": value}) for value in (0, 86_401, "1")],
        ("at_most", {"at_most": 0}),
        ("at_most", {"at_least": 2, "at_most": 1}),
    ],
)
def test_invalid_limit_names_its_field(field, limits):
    for make in (Client().hold, Client().elect, Client().locked):
        with pytest.raises(InvalidArgumentError) as raised:
            make("r", **limits)
        assert raised.value.field == field


@pytest.mark.parametrize(
    ("field", "resources"),
    [
        *[("resources", value) for value in ["ab", b"ab", None, [], list(map(str, range(65)))]],
        ("resource", ["a", "b "]),
        ("resource", [["a"]]),
    ],
)
def test_invalid_group_names_the_field(field: str, resources: Any) -> None:
    with pytest.raises(InvalidArgumentError) as raised:
        Client().hold_all(resources)
    assert raised.value.field == field


@pytest.mark.parametrize(
    ("field", "value"),
    [("resource", "x" * 149), *[("slots", slots) for slots in [0, 65, 1.0, True, "2"]]],
)
def test_invalid_semaphore_names_the_field(field: str, value: object) -> None:
    with pytest.raises(InvalidArgumentError) as raised:
        Client().hold_slot(**{"resource": "x" * 148, "slots": 64, field: value})
    assert raised.value.field == field


@pytest.mark.parametrize("prefix", ["x" * 161, "\ud800", b"x", None])
def test_invalid_prefix_is_refused_before_the_iteration(prefix: Any) -> None:
    for method in (Client().list, Client().alist):
        with pytest.raises(InvalidArgumentError) as raised:
            method(prefix)
        assert raised.value.field == "prefix"


def test_invalid_switch_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FENCEPOST_FOLLOW_MEMBERS", "off")
    with pytest.raises(InvalidArgumentError, match="FENCEPOST_FOLLOW_MEMBERS must be"):
        Client()


def test_limits_are_inclusive(client):
    with client.hold("🔒" * 160, ttl=86_400, wait=timedelta(days=1), at_most=timedelta(days=365)):
        pass
    with client.hold_slot("x" * 148, 64), client.hold_exclusive("x" * 149):
        pass
    client.hold("r", ttl=0.1).acquire()


def test_empty_variables_count_as_unset(monkeypatch):
    for name in ["ENDPOINTS", "TIMEOUT", "CLUSTER_ID", "HOLDER", "CA", "CERT", "KEY"]:
        monkeypatch.setenv(f"FENCEPOST_{name}", "")
    monkeypatch.setenv("FENCEPOST_ACCESS_TOKEN_FILE", " ")
    assert _settings.credentials(None, None, None, None) == (None, None, None)
    assert Client()._runtime._holder is None


def test_unusable_credentials_name_their_field_and_no_secret(tmp_path, certificate):
    ca, other, token = tmp_path / "ca.pem", tmp_path / "other.pem", "fencepost_" + "5e" * 32
    ca.write_bytes((b"\xef\xbb\xbf" + certificate) * 2)
    other.write_bytes(certificate)
    Client("https://a:1/, ", ca=ca)
    for field, settings in [
        ("endpoints", {"endpoints": "https://a:1"}),
        ("ca", {"access_token_file": ca}),
        ("ca", {"ca": token}),
        ("key", {"ca": ca, "cert": other}),
        ("key", {"ca": ca, "cert": other, "key": tmp_path / "missing"}),
        ("cert", {"ca": ca, "cert": tmp_path / "missing", "key": other}),
        ("access_token_file", {"ca": ca, "access_token_file": token}),
        ("access_token_file", {"ca": ca, "access_token_file": other}),
    ]:
        with pytest.raises(InvalidArgumentError) as raised:
            Client(**settings)
        assert raised.value.field == field
        assert token not in str(raised.value)


def test_stopped_cluster_is_reported_with_the_setting():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        client = Client(f"127.0.0.1:{unused.getsockname()[1]}", timeout=0.3)
        with client, pytest.raises(CallFailedError, match="FENCEPOST_ENDPOINTS") as raised:
            client.inspect("r")
    error = raised.value
    assert (error.code, error.is_temporary, error.can_have_had_effect) == (14, True, False)
