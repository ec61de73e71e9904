"""Random strings built from fragments that parsers and typo tolerances treat specially."""

import random

FRAGMENTS = (
    "//", " //", " // ", "   //", "\t//", "\n//", "\n  // ", "#", " # ", ": ", "- ", "|", ">", "'",
    '"', "\\", "\\u", "\\ud83d", "[", "]", "{", "}", "}\n{", "{{", "}}", ",", "---", "\n", "\r\n",
    " ", "\t", "$", "${A}", "<A>", "3", "null", "~", "yes", "mount", "nas/media", "http://a/b",
    "\u00e9", "\ud55c", "\U0001f600", "\x0c", "\x7f", "\x85", "\u2028", "\u00a0", "\u2014watch",
)  # fmt: skip
EXAMPLES = ("mount //nas/media", "//nas/media", "7 // 2", "3   //pods")


def random_strings(rng: random.Random, count: int) -> list[str]:
    generated = ("".join(rng.choices(FRAGMENTS, k=rng.randint(1, 6))) for _ in range(count))
    return [*EXAMPLES, *generated]
