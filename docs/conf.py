"""The Sphinx configuration of the manual's site, which scripts/build-docs builds.

The pages are the files that are read in the repository, so they have no directives. The navigation
is derived from the manual's index. A link to a source file becomes a download.
"""

import re
from pathlib import Path

from sphinx.application import Sphinx

ROOT = Path(__file__).resolve().parents[1]
INDEX = ROOT / "docs/README.md"
LOCAL_LINK = re.compile(r"\[(?P<text>[^\]]*)\]\((?P<path>[^)#:\s]+)\)")

project = "SwarmPy"
extensions = ["myst_parser"]
root_doc = "README"
include_patterns = ["*.md", "docs/**.md", "**/README.md"]
exclude_patterns = [".*", "**/.*", "build", "**/node_modules"]
suppress_warnings = ["toc.not_included"]  # the READMEs of packages are only linked
myst_heading_anchors = 6
myst_enable_extensions = ["html_image"]
highlight_language = "text"
smartquotes = False  # it would turn the two hyphens of a flag into a dash
html_theme = "furo"
html_title = project
html_copy_source = False
html_show_copyright = False
html_use_index = False


def setup(app: Sphinx) -> None:
    app.connect("source-read", _adapt_page)


def _adapt_page(_app: Sphinx, name: str, source: list[str]) -> None:
    def without_directory_link(link: re.Match[str]) -> str:
        """A static site has no directory listings."""
        target = (ROOT / name).parent / link["path"]
        return link["text"] if target.is_dir() else link[0]

    source[0] = LOCAL_LINK.sub(without_directory_link, source[0])
    if name == root_doc:
        source[0] += _navigation()


def _navigation() -> str:
    """Return a table of contents for each section of the index."""
    text = ""
    for section in INDEX.read_text(encoding="utf-8").split("\n## ")[1:]:
        title = section.partition("\n")[0]
        pages = ((INDEX.parent / link["path"]).resolve() for link in LOCAL_LINK.finditer(section))
        entries = "\n".join(page.relative_to(ROOT).as_posix() for page in pages)
        text += f"\n```{{toctree}}\n:hidden:\n:caption: {title}\n\n{entries}\n```\n"
    return text
