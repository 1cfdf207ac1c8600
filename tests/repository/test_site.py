"""The manual's site rejects broken links, and works in Chromium from local files, at a phone's width."""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from configparser import ConfigParser
from pathlib import Path

import pytest
from playwright.sync_api import Page, sync_playwright

from tests.kubus.dashboard.browser import QUIET, quiet_network
from tests.support.pages import ROOT
from tests.support.real_tier import need_program

pytestmark = [pytest.mark.processes, pytest.mark.timeout(600)]

PHONE_WIDTH, PHONE_HEIGHT = 360, 740
RIGHT_EDGE = "element => element.getBoundingClientRect().left + element.scrollWidth"  # including what overflows


def build(source: Path, output: Path) -> subprocess.CompletedProcess[str]:
    """Run the command of `tox -e docs` with other directories."""
    tox = ConfigParser()
    tox.read(ROOT / "tox.ini")
    _, *options, _, _ = shlex.split(tox["testenv:docs"]["commands"].format(env_tmp_dir=output / ".doctrees"))
    command = [sys.executable, "-m", "sphinx", *options, source, output]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True)


def test_the_build_fails_for_each_kind_of_broken_link(tmp_path: Path):
    broken = ["no-page.md", "README.md#no-heading", "#no-local-heading", "../no_file.py", "../no-directory/"]
    valid = ["README.md#guides", "#guide", "../code.py", "../docs/", "../outside.md"]
    files = {
        "README.md": "# Home\n",
        "code.py": "",
        "outside.md": "",
        "docs/README.md": "# Index\n## Guides\n- [Guide](guide.md)\n",
        "docs/guide.md": "# Guide\n![Image](no-image.png)\n" + "".join(f"[Link]({link})\n" for link in broken + valid),
        "docs/unlisted.md": "# Unlisted\n",
    }
    (tmp_path / "source/docs").mkdir(parents=True)
    for name, content in files.items():
        (tmp_path / "source" / name).write_text(content)
    result = build(tmp_path / "source", tmp_path / "site")
    names = ["no-page", "no-heading", "no-local-heading", "no_file", "no-directory", "no-image", "unlisted"]
    assert result.returncode == 1
    assert [name for name in names if name not in result.stderr] == []
    assert result.stderr.count("WARNING") == len(names), result.stderr


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    output = tmp_path_factory.mktemp("site")
    result = build(ROOT, output)
    assert result.returncode == 0, result.stderr
    return output


@pytest.fixture
def phone(site: Path) -> Iterator[Page]:
    """The home page in a browser without a network. A failed request or an error in a script fails the test."""
    with quiet_network(), sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=need_program("chromium"), args=QUIET)
        page = browser.new_page(viewport={"width": PHONE_WIDTH, "height": PHONE_HEIGHT})
        errors = []
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("console", lambda message: errors.append(message.text) if message.type == "error" else None)
        page.goto((site / "index.html").as_uri(), wait_until="commit")
        page.wait_for_url("**/README.html")
        yield page
        browser.close()
    assert errors == []


def open_menu(page: Page) -> None:
    page.locator(".mobile-header .nav-overlay-icon").click()


@pytest.mark.real
def test_the_menu_follows_the_index_and_each_page_fits_a_phone(phone: Page, site: Path):
    listed = re.findall(r"^- \[.+?\]\((.+?)\.md\)", (ROOT / "docs/README.md").read_text(), re.M)
    addresses = phone.locator(".sidebar-tree a").evaluate_all("links => links.map(link => link.href)")
    assert addresses == [(site / f"docs/{name}.html").resolve().as_uri() for name in ["README", *listed]]
    too_wide = []
    for address in [phone.url, *addresses]:
        phone.goto(address)
        if phone.locator("article").evaluate(RIGHT_EDGE) > PHONE_WIDTH:
            too_wide.append(address)
    assert too_wide == []
    open_menu(phone)
    phone.locator(".sidebar-tree").get_by_role("link", name="Concepts").click()
    phone.wait_for_url("**/concepts.html")


@pytest.mark.real
def test_a_search_finds_the_guide_among_the_first_three(phone: Page):
    guides = {
        "pytest": "pytest",
        "partition": "chaos",
        "private registry": "images",
        "port-forward": "networking",
        "flaky": "debugging",
    }
    for query, guide in guides.items():
        open_menu(phone)
        phone.get_by_placeholder("Search").fill(query)
        phone.keyboard.press("Enter")
        phone.get_by_text("Search finished").wait_for()
        results = phone.locator("ul.search > li > a")
        paths = results.evaluate_all("links => links.map(link => link.getAttribute('href').split('#')[0])")
        expected = f"docs/guides/{guide}.html"
        assert expected in paths[:3], query
        results.nth(paths.index(expected)).click()
        phone.wait_for_url(f"**/{expected}*")
