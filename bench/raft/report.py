"""Prints result rows as they are measured."""


def title(text: str) -> None:
    print(f"\n{text}", flush=True)


def row(what: str, ours: str, etcd: str, ratio: float, target: str) -> None:
    print(f"  {what:26} ours {ours}", flush=True)
    print(f"  {'':26} etcd {etcd}   ratio {ratio:.2f}   target {target}", flush=True)
