"""Tests how the rows are divided between the manual and the README."""

from pathlib import Path

import pytest

from report import BEGIN, END, MANUAL, README, SHORT_TTL_COLUMN, Report

EMPTY_PAGE = f"before\n{BEGIN}\nan old table\n{END}\nafter\n"
MAIN_ROW = "an uncontended lock, in round trips"


@pytest.fixture
def pages(tmp_path: Path) -> tuple[Path, Path]:
    manual, readme = tmp_path / "manual.md", tmp_path / "README.md"
    manual.write_text(EMPTY_PAGE)
    readme.write_text(EMPTY_PAGE)
    return manual, readme


def report_of(rows: dict[str, dict[str, str]], *, higher_is_better: bool = False) -> Report:
    report = Report()
    for row, cells in rows.items():
        for column, cell in cells.items():
            report.add(row, column, cell, higher_is_better=higher_is_better)
    return report


def rows_of(page: Path) -> list[str]:
    lines = [line for line in page.read_text().splitlines() if line.startswith("| ")]
    return [line.split("|")[1].strip() for line in lines[1:]]


@pytest.mark.parametrize(
    ("cells", "is_lost"),
    [
        ({"fencepost": "**2.2** (1.0 to 2.3)", "ZooKeeper": "**2.1** (2.0 to 9.0)"}, True),
        ({"fencepost": "**2.1** (2.0 to 9.0)", "ZooKeeper": "**2.1** (1.0 to 2.1)"}, False),
        ({"fencepost": "**2.0**", "etcd": "**3.1**", "ZooKeeper": "**1.04**"}, True),
        ({"fencepost": "**2.0**", SHORT_TTL_COLUMN: "**1.02**", "ZooKeeper": "**1.04**"}, True),
        ({"fencepost": "**1.02**", SHORT_TTL_COLUMN: "**2.0**", "ZooKeeper": "**1.04**"}, True),
        ({"fencepost": "**1,174**", "ZooKeeper": "**986**"}, True),
        ({"fencepost": "2 of 4", "etcd": "1 of 4"}, True),
        ({"fencepost": "**25**"}, False),
        ({"etcd": "**25**"}, False),
    ],
)
def test_any_better_figure_of_another_system_is_a_loss(
    cells: dict[str, str], is_lost: bool
) -> None:
    assert report_of({"a": cells}).lost_rows() == (["a"] if is_lost else [])


def test_a_lower_rate_is_a_loss() -> None:
    rates = {
        "faster": {"fencepost": "**138**", "ZooKeeper": "**57**"},
        "slower": {"fencepost": "**57**", "ZooKeeper": "**138**"},
    }
    assert report_of(rates, higher_is_better=True).lost_rows() == ["slower"]


def test_the_manual_gets_the_main_rows_and_the_lost_ones(pages: tuple[Path, Path]) -> None:
    won, lost = {"fencepost": "1", "etcd": "2"}, {"fencepost": "2", "etcd": "1"}
    report_of({MAIN_ROW: won, "won": won, "lost": lost}).write_docs(*pages)
    assert [rows_of(page) for page in pages] == [[MAIN_ROW, "lost"], ["won"]]
    for text in (page.read_text() for page in pages):
        assert text.startswith(f"before\n{BEGIN}\n\n| case |")
        assert text.endswith(f"|\n\n{END}\nafter\n")


def test_both_tables_say_that_the_machine_was_busy(pages: tuple[Path, Path]) -> None:
    report = Report()
    report.disturbances.append("a build ran")
    report.write_docs(*pages)
    assert all("figures are rough" in page.read_text() for page in pages)


def test_no_page_changes_if_one_lacks_its_markers(pages: tuple[Path, Path]) -> None:
    manual, readme = pages
    readme.write_text("no markers")
    with pytest.raises(SystemExit, match="has no lines"):
        Report().write_docs(manual, readme)
    assert manual.read_text() == EMPTY_PAGE


@pytest.mark.parametrize("page", [MANUAL, README], ids=["manual", "readme"])
def test_the_real_pages_have_their_markers(page: Path) -> None:
    assert END in page.read_text().partition(BEGIN)[2]
