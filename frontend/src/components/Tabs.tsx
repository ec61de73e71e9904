import type { ComponentChildren } from "preact";
import { href, useRoute } from "../router";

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
  return (
    <>
      <nav class="tabs" aria-label="Sections">
        {shown.map((tab) => (
          <a
            key={tab.id}
            href={href(path, { tab: tab.id })}
            aria-current={tab === current ? "page" : undefined}
          >
            {tab.label}
          </a>
        ))}
      </nav>
      <div class="column" key={current?.id}>
        {current?.render()}
      </div>
    </>
  );
}
