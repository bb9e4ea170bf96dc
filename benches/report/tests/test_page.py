"""The page, the README's figures and the charts, from made-up results."""

import re
from collections import defaultdict
from pathlib import Path

import pytest

from .. import charts, page, ratios, results
from ..figures import Figures, number
from ..results import ROOT, Build, Failure, Machine, Result
from ..sections import SECTIONS

BUILD = Build("1.2.3", "ab" * 32, "0123456789", "cargo build --release")
MACHINE = Machine("Some CPU", 2, 8, True, "ext4")
README = f"# Title\n\n{page.BEGIN}old figures\n{page.END}\nThe end.\n"


def result(is_quick: bool = False, error: str | None = None) -> Result:
    """It has every figure and version that is asked for."""
    figures = defaultdict(lambda: [10.0, 20.0, 60.0], {"queries": [23.0]})
    versions = defaultdict(lambda: "4.5.6", {"Java": "17.0.1"})
    return Result(BUILD, is_quick, MACHINE, "2000-01-01", 0.2, 1, 60, versions, figures, error)


@pytest.fixture
def full() -> dict[str, Result]:
    return {name: result() for name in SECTIONS}


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / "README.md").write_text(README)
    return tmp_path


def assert_untouched(root: Path) -> None:
    assert [file.name for file in root.iterdir()] == ["README.md"]
    assert (root / "README.md").read_text() == README


def test_numbers_keep_their_significant_digits() -> None:
    values = [0, 0.0314, 0.996, 2.04, 9.96, 12.34, 99.96, 33_449, 1_234_567]
    assert " ".join(map(number, values)) == "0 0.031 1.0 2.0 10.0 12.3 100 33,400 1,230,000"


def test_the_page_and_the_readme_show_the_same_medians(full: dict[str, Result], root: Path) -> None:
    full["maps"].figures["Hazelcast, gets"] = [300_000, 100_000, 123_456]
    full["redis"].figures["sorted set of 100000, ZADD: Redis"] = [100]
    page.write(full, root, None, False)
    text, readme = (root / page.PAGE).read_text(), (root / page.README).read_text()
    assert "| Hazelcast 4.5, RAM only | 20.0 (10.0 to 60.0) | 123,000 (100,000 to 300,000) |" in text
    assert "| Hazelcast 4.5, RAM only | 20.0 | 123,000 | 20.0 |" in readme
    assert "| 100,000 members | 0.020 and 0.10 |" in text
    assert "`ZADD`: 0.20." in readme
    assert readme.startswith("# Title\n") and readme.endswith("The end.\n") and "old figures" not in readme
    linked = re.findall(r"\]\((charts/.*?)\)", text)
    assert sorted(root / "docs" / name for name in linked) == sorted((root / page.CHARTS).iterdir())


def test_times_are_inverted_so_that_a_larger_ratio_is_better(full: dict[str, Result]) -> None:
    full["graphs"].figures["pagerank, gelly"] = [100]
    full["nexmark"].figures |= {"queries": [2], "q0, Flink": [160], "q1, Flink": [10]}
    found = {work: ratio for work, _, ratio in ratios.headlines(page.measured(full))}
    assert found["PageRank"] == 5
    assert found["Nexmark (geometric mean)"] == pytest.approx(2)
    assert "One peer is slower than Flink on q1." in page.render("performance.md.j2", full)


def test_every_table_has_rows_of_one_width(full: dict[str, Result]) -> None:
    tables = re.findall(r"(?:^\|.*\n)+", "\n".join(page.texts(full, ROOT).values()), re.M)
    assert len(tables) > 10
    for table in tables:
        rows = table.splitlines()
        assert len(rows) > 2 and rows[1].startswith("|---"), table
        assert len({row.count("|") for row in rows}) == 1, table


def test_the_real_readme_and_page_stay_within_their_limits(full: dict[str, Result]) -> None:
    for name, text in page.texts(full, ROOT).items():
        assert len(text.split()) < page.WORDS[name], name


def test_links_of_the_manual_find_their_headings_even_without_figures() -> None:
    text = page.render("performance.md.j2", {"tls": result()})
    anchors = {heading.lower().replace(" ", "-") for heading in re.findall(r"^#+ (.*)", text, re.M)}
    manual = "".join(file.read_text() for file in [ROOT / page.README, *(ROOT / "docs").rglob("*.md")])
    linked = set(re.findall(r"PERFORMANCE\.md#([\w-]+)", manual))
    assert linked and linked <= anchors


def test_failed_and_missing_sections_are_refused_or_marked(full: dict[str, Result], root: Path) -> None:
    full["redis"] = result(error="not installed: redis-server")
    del full["maps"]
    with pytest.raises(Failure, match=r"maps: it has not been run\n  redis: not installed"):
        page.write(full, root, None, False)
    assert_untouched(root)

    page.write({name: result() for name in SECTIONS}, root, None, False)
    page.write(full, root, None, True)
    assert (
        "## Redis\n\n**Not measured** (`redis`): not installed: redis-server.\n\n##" in (root / page.PAGE).read_text()
    )
    assert "`SET`: not measured." in (root / page.README).read_text()
    assert not (root / page.CHARTS / "maps.svg").exists()


def test_a_missing_figure_is_an_error(full: dict[str, Result], root: Path) -> None:
    full["tls"].figures = {"runs": [3]}
    with pytest.raises(Failure, match="`tls` has no figure 'plaintext, puts'"):
        page.write(full, root, None, True)
    assert_untouched(root)


def test_quick_results_go_only_to_a_preview(root: Path) -> None:
    quick = {name: result(is_quick=True) for name in SECTIONS}
    for preview in [None, root]:
        with pytest.raises(Failure, match="--quick"):
            page.write(quick, root, preview, False)
    assert_untouched(root)
    page.write(quick, root, root / "preview", False)
    assert "mean nothing" in (root / "preview" / page.PAGE).read_text()
    assert (root / page.README).read_text() == README


def test_the_page_tells_of_a_cold_jvm_and_of_a_second_machine(full: dict[str, Result]) -> None:
    full["maps"].figures |= {"Ignite, puts, is warm": [0], "Ignite, gets, is warm": [1]}
    full["tls"].machine = Machine("Another CPU", 4, 8, False, "xfs")
    text = page.render("performance.md.j2", full)
    assert "may be too low: Ignite, puts." in text
    assert "| Machine of tls | 4 cores (Another CPU)" in text


@pytest.mark.parametrize("text", ["", page.BEGIN, page.END + page.BEGIN, README + README])
def test_a_readme_needs_exactly_one_region(text: str) -> None:
    with pytest.raises(Failure, match="needs the line"):
        page.replace_region(text, "new\n")


def test_charts_depend_only_on_the_figures(full: dict[str, Result]) -> None:
    first = charts.draw({"maps": Figures("maps", full["maps"])})
    assert charts.draw({"maps": Figures("maps", full["maps"])}) == first
    full["maps"].figures["Ignite, puts"] = [777]
    assert b">777<" in charts.draw({"maps": Figures("maps", full["maps"])})["maps.svg"]


def test_the_manual_has_the_saved_results() -> None:
    saved = results.load(ROOT / "benches/results")
    if not saved:
        pytest.skip("benches/results is empty")
    for name, text in page.texts(saved, ROOT).items():
        assert (ROOT / name).read_text() == text, "edit the template, and run `benches/run.sh write`"
