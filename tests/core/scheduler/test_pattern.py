import re
from contextlib import suppress
from time import process_time

import pytest
import re2
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.scheduler.pattern import PATTERN_MAX, TEXT_MAX, compiled, matches
from swarmpy.errors import InvalidInput


@pytest.mark.parametrize(
    ("pattern", "text", "is_match"),
    [
        ("host-[0-9]+", "host-12", True),
        ("host", "host-12", False),
        ("HOST.*", "host-12", True),
        ("^host-12$", "host-12", True),
        ("a|b|c", "b", True),
        ("(?:north|south)-(\\d{1,3})", "south-7", True),
        ("(ab){2,3}", "ababab", True),
        ("[]a]+", "a]", True),
        ("[^-]+", "ab", True),
        ("a\\.b", "a.b", True),
        ("a{2}", "aa", True),
        (".*-.*", "eu-west", True),
        ("a+?", "aaa", True),
        ("", "", True),
    ],
)
def test_a_pattern_must_match_the_whole_text(pattern: str, text: str, is_match: bool) -> None:
    assert matches(pattern, text) is is_match


@pytest.mark.parametrize(
    ("pattern", "message"),
    [
        ("(a+)+", "too much backtracking"),
        ("(a*)*b", "too much backtracking"),
        ("(a|a)*b", "too much backtracking"),
        ("(a?){30}", "too much backtracking"),
        ("a?" * 40, "too much backtracking"),
        ("(a|a)" * 25, "too much backtracking"),
        (".*.*.*x", "too much backtracking"),
        ("(?=a)b", "lookaround, named group or inline flag at character 1"),
        ("(?P<n>a)", "lookaround, named group or inline flag"),
        ("(a)\\1", "escape other than"),
        ("a)", "has an unmatched ')' at character 2"),
        ("(a", "has an unclosed group at character 1"),
        ("x[a", "has an unclosed character class at character 2"),
        ("[[a]]", "nested character class"),
        ("*a", "is invalid (nothing to repeat) at character 1"),
        ("a**", "is invalid (multiple repeat)"),
        ("a" * (PATTERN_MAX + 1), "is longer than 128 characters"),
    ],
)
def test_an_expensive_or_invalid_pattern_is_rejected(pattern: str, message: str) -> None:
    with pytest.raises(InvalidInput) as refused:
        compiled(pattern)
    assert message in refused.value.message
    assert refused.value.remedy


@given(
    pattern=st.text(alphabet="ab.*+?|(){}[]^-,12\\\\d", max_size=24),
    text=st.text(alphabet="ab", max_size=TEXT_MAX),
)
def test_an_accepted_pattern_agrees_with_re_and_matches_quickly(pattern: str, text: str) -> None:
    try:
        compiled(pattern)
    except InvalidInput:
        return
    began = process_time()
    found = matches(pattern, text)
    assert process_time() - began < 1.0
    assert found is (re.fullmatch(pattern, text, re.IGNORECASE) is not None)


def test_an_expensive_accepted_pattern_matches_quickly() -> None:
    began = process_time()
    assert not matches("(a|a|a|a)(a|a|a|a).*.*x", "a" * TEXT_MAX)
    assert process_time() - began < 1.0


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        (r"\w+", "zürich"),
        (r"\d+", "\u0663"),
        (r"a\sb", "a\u00a0b"),
        ("istanbul", "İstanbul"),
        ("a{,2}", "aa"),
        (r"a$\s", "a\n"),
        ("a{0,2000}", "aa"),
        ("(a{40}){40}|b", "b"),
        ("a++", "aa"),
    ],
)
def test_patterns_that_re2_would_reject_or_not_match_keep_matching(pattern, text):
    """Stored constraints may use these, which is why the module does not use RE2."""
    assert matches(pattern, text)
    options = re2.Options()
    options.case_sensitive = options.log_errors = False
    with suppress(re2.error):
        assert re2.compile(pattern, options).fullmatch(text) is None


def test_a_possessive_quantifier_does_not_backtrack():
    assert matches("a*a", "aa")
    assert not matches("a*+a", "aa")


def test_repeat_counts_of_any_length_count_towards_the_backtracking_limit():
    with pytest.raises(InvalidInput, match="too much backtracking"):
        matches("a{0,1000}" * 6 + "b", "a")
