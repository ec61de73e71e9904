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

/** Scrolls the page as little as possible to show all of an element. */
export function reveal(element: Element | null) {
  element?.scrollIntoView({ block: "nearest" });
}
