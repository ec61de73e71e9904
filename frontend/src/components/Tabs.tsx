import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { href, useRoute } from "../router";
import { useTimeQuery } from "./TimeRange";

export interface Tab {
  id: string;
  label: string;
  render: () => ComponentChildren;
}

/** Tabs are links that set ?tab=ID, so they can be bookmarked. The first one is the default. */
export function Tabs({ tabs }: { tabs: (Tab | false)[] }) {
  const { path, query } = useRoute();
  const shown = tabs.filter((tab) => tab !== false);
  const current = shown.find((tab) => tab.id === query.get("tab")) ?? shown[0];
  const time = useTimeQuery();
  const links = useRef<HTMLElement>(null);
  const panel = useRef<HTMLDivElement>(null);
  const firstPanel = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    firstPanel.current ??= panel.current;
    if (links.current && panel.current && panel.current !== firstPanel.current) {
      showNewTab(links.current, panel.current);
    }
  }, [current?.id]);
  return (
    <>
      <nav class="tabs" aria-label="Sections" ref={links}>
        {shown.map((tab) => (
          <a
            key={tab.id}
            href={href(path, { tab: tab.id, ...time })}
            aria-current={tab === current ? "page" : undefined}
          >
            {tab.label}
          </a>
        ))}
      </nav>
      <div class="column" key={current?.id} ref={panel}>
        {current?.render()}
      </div>
    </>
  );
}

/** Brings the content into view, and the focus to its tab if the old content had the focus. */
function showNewTab(links: HTMLElement, panel: HTMLElement) {
  if (document.activeElement === document.body) {
    links.querySelector<HTMLElement>("[aria-current]")?.focus({ preventScroll: true });
  }
  const { top } = links.getBoundingClientRect();
  if (top >= 0 && top <= innerHeight / 2) return;
  panel.classList.add("tall"); // the content has not arrived, so the page may be too short to scroll
  links.scrollIntoView({ block: "start" });
}
