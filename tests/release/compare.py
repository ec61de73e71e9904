"""Lists what would break a program written against the last release (see surface.py)."""

POSITIONAL = ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")
BY_KEYWORD = ("POSITIONAL_OR_KEYWORD", "KEYWORD_ONLY")
VARIADIC = ("VAR_POSITIONAL", "VAR_KEYWORD")


def breaking_changes(old, new):
    """Compare two sections; additions that old callers can ignore are not reported."""
    found = []
    for name, attributes in sorted(old.items()):
        if name not in new:
            found.append(f"{name}: removed")
            continue
        for key, before in attributes.items():
            found += [f"{name}: {change}" for change in _changes(key, before, new[name].get(key))]
    return found


def _changes(key, before, after):
    if after is None and before is not None:
        return [f"has no {key} any more"]
    if key == "parameters":
        return list(_parameter_changes(before, after))
    if key == "required":
        return [f"{one} is now required" for one in after if one not in before]
    if key in {"bases", "verbs", "labels"} or (key == "choices" and after):
        return [f"{key} lost {one}" for one in before if one not in after]
    if before == after or key == "choices" or (key == "repeatable" and after):
        return []
    return [f"{key} changed from {before} to {after}"]


def _parameter_changes(before, after):
    matched = []
    for position, old in enumerate(before):
        new = _counterpart(old, position, after)
        if new is None:
            yield f"parameter {old['name']} was removed, renamed or moved"
            continue
        matched.append(new)
        if old["default"] is not None and new["default"] != old["default"]:
            yield f"default of {old['name']} changed from {old['default']} to {new['default']}"
    for new in after:
        if new not in matched and new["default"] is None and new["kind"] not in VARIADIC:
            yield f"new parameter {new['name']} is required"


def _counterpart(old, position, after):
    """Return the parameter that receives the argument however old callers passed it."""
    for index, new in enumerate(after):
        if old["kind"] in VARIADIC:
            if new["kind"] == old["kind"]:
                return new
            continue
        by_position = new["kind"] in POSITIONAL and index == position
        by_keyword = new["kind"] in BY_KEYWORD and new["name"] == old["name"]
        if (by_position or old["kind"] not in POSITIONAL) and (
            by_keyword or old["kind"] not in BY_KEYWORD
        ):
            return new
    return None
