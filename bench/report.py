"""Prints result rows as they are measured."""


def title(text: str) -> None:
    print(f"\n{text}", flush=True)


def row(what: str, value: str, target: str = "") -> None:
    print(f"  {what:52} {value:>26}   {target and f'target {target}'}".rstrip(), flush=True)
