import os
import uuid

import pytest

from support import sql


@pytest.fixture(autouse=True)
def database(monkeypatch, tmp_path):
    """Gives each test an empty database and an empty working directory."""
    assert os.environ.get("FENCEPOST_PRIVATE_DATABASES"), "start these tests with tests/integrations/migrations/run"
    name = f"test_{uuid.uuid4().hex}"
    sql(f"CREATE DATABASE {name}")
    monkeypatch.setenv("PGDATABASE", name)
    monkeypatch.chdir(tmp_path)
    return name
