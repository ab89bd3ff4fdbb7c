"""Reads code from the documentation, so that tests run it as it is printed."""

import re
from pathlib import Path

DOCS = Path(__file__).resolve().parents[3] / "docs"


def python_block(page: Path, text: str) -> str:
    """Returns the only block of Python that contains `text`."""
    blocks: list[str] = re.findall(r"(?s)```python\n(.*?)```", page.read_text())
    (block,) = (block for block in blocks if text in block)
    return block
