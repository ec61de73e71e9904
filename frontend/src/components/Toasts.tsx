// The messages about finished actions, in a bar below the page.
import { X } from "lucide";
import { useLayoutEffect, useRef } from "preact/hooks";
import { capitalize } from "../format";
import type { Result } from "../planning";
import { Store, useStore } from "../store";
import { Icon, TONE_ICONS, type Tone } from "./basics";

const TOAST_MS = 6000;
const toasts = new Store<{ id: number; tone: Tone; text: string }[]>([]);
const dismiss = (id: number) => toasts.set(toasts.value.filter((item) => item.id !== id));
let lastToastId = 0;

/** Shows a message. An error or a warning stays until it is dismissed. */
export function toast(text: string, tone: Tone = "ok") {
  const id = ++lastToastId;
  toasts.set([...toasts.value.slice(-3), { id, tone, text: capitalize(text) }]);
  if (tone === "ok") setTimeout(() => dismiss(id), TOAST_MS);
}

export function report({ message, call_warnings }: Result) {
  for (const warning of call_warnings) toast(warning, "warn");
  toast(message);
}

/** The page leaves room for the bar, and scrolls the focused control out from under it. */
export function Toasts() {
  const items = useStore(toasts);
  const bar = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    if (!bar.current) return;
    const observer = new ResizeObserver(() => {
      const height = bar.current?.offsetHeight ?? 0;
      document.documentElement.style.setProperty("--toasts-height", `${height}px`);
      const focused = document.activeElement?.closest(".page :is(button, a, input)");
      const box = focused?.getBoundingClientRect();
      if (box && box.top < innerHeight && box.bottom > innerHeight - height) {
        focused?.scrollIntoView({ block: "nearest" });
      }
    });
    observer.observe(bar.current);
    return () => observer.disconnect();
  }, []);
  return (
    <div ref={bar} class="toasts" role="status">
      {items.map(({ id, tone, text }) => (
        <div key={id} class={`toast ${tone}`}>
          <Icon of={TONE_ICONS[tone]} />
          <span>{text}</span>
          <button type="button" class="ghost" aria-label="Dismiss" onClick={() => dismiss(id)}>
            <Icon of={X} />
          </button>
        </div>
      ))}
    </div>
  );
}
