import type { RefObject } from "preact";
import { useLayoutEffect } from "preact/hooks";

/** Lets a console reach the bottom of the window, whatever is above it. */
export function useFillWindow(ref: RefObject<HTMLElement | null>) {
  useLayoutEffect(() => {
    const measure = () => {
      const top = (ref.current?.getBoundingClientRect().top ?? 0) + scrollY;
      ref.current?.style.setProperty("--top", `${Math.ceil(top)}px`);
    };
    measure();
    addEventListener("resize", measure);
    return () => removeEventListener("resize", measure);
  });
}
