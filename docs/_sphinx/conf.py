"""The Sphinx configuration of the manual's site, which `tox -e docs` builds into site/.

The source directory is the repository's root, so that the links to the README, the changelog and the code resolve.
"""

import runpy
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path[:0] = [str(HERE), str(ROOT)]

project = "Kubus"
release = runpy.run_path(str(ROOT / "runtime/release.py"))["VERSION"]
extensions = ["myst_parser", "plain_markdown"]

root_doc = "README"
include_patterns = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "docs/**.md"]
# Sphinx searches every directory that is not excluded, including virtual environments.
exclude_patterns = [path.name for path in ROOT.iterdir() if path.is_dir() and path.name != "docs"]

myst_heading_anchors = 6  # every level of heading gets the anchor that GitHub gives it
myst_enable_extensions = ["html_image"]
highlight_language = "none"
smartquotes = False  # it would turn the two hyphens of an option into a dash

html_theme = "furo"
html_title = f"Kubus {release}"
templates_path = ["templates"]
html_additional_pages = {"index": "index.html"}
html_static_path = ["static"]
html_css_files = ["manual.css"]
html_js_files = ["local_search.js"]
html_search_scorer = str(HERE / "scorer.js")
html_copy_source = html_show_copyright = html_use_index = False
