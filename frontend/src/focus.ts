// Keeps the keyboard's place when an action removes or replaces the button that started it.

/** Until the focus moves on, watches `button`, and passes its focus to what takes its place. */
export function keepFocusNear(button: HTMLElement) {
  const group = button.parentElement;
  const position = [...(group?.children ?? [])].indexOf(button);
  const surroundings = [button.closest<HTMLElement>(".card"), button.closest("main")];
  const watching = new AbortController();
  const observer = new MutationObserver(() => {
    if (button.isConnected || document.activeElement !== document.body) return;
    const successor = group?.children[position] as HTMLElement | undefined;
    const target = [successor, ...surroundings].find((element) => element?.isConnected);
    if (target && target.tabIndex < 0) target.tabIndex = -1;
    target?.focus({ preventScroll: true });
  });
  function stopIfElsewhere({ target }: Event) {
    if (target === button || (target as Element).closest("dialog")) return;
    observer.disconnect();
    watching.abort();
  }
  observer.observe(document.body, { childList: true, subtree: true });
  addEventListener("focusin", stopIfElsewhere, { signal: watching.signal });
  addEventListener("pointerdown", stopIfElsewhere, { signal: watching.signal });
}
