// The frame around every page: navigation, theme, user and the connection banner.
import { Menu, Monitor, Moon, Sun, WifiOff } from "lucide";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Login, Logout } from "./access/Login";
import { ActionDialog } from "./components/Actions";
import { Badge, Empty, Icon, Page } from "./components/basics";
import { Toasts } from "./components/Toasts";
import { capitalize, userName } from "./format";
import { type Connection, connection, useView } from "./live";
import { GROUPS, PAGES } from "./pages";
import type { Access } from "./pages/types";
import { href, useRoute } from "./router";
import { useStore } from "./store";

const THEMES = { system: Monitor, light: Sun, dark: Moon };
type Theme = keyof typeof THEMES;
const NEXT_THEME = { system: "light", light: "dark", dark: "system" } as const;

export function App() {
  const status = useStore(connection);
  const { path } = useRoute();
  const [theme, setTheme] = useState<Theme>(() => {
    const stored = localStorage.getItem("theme");
    return stored === "light" || stored === "dark" ? stored : "system";
  });
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem("theme", theme);
  }, [theme]);
  if (status.state === "unauthenticated" || path[0] === "login") return <Login />;
  return <Frame status={status} theme={theme} setTheme={setTheme} />;
}

function Frame(props: { status: Connection; theme: Theme; setTheme: (theme: Theme) => void }) {
  const { status, theme, setTheme } = props;
  const { path } = useRoute();
  const [section = "", ...rest] = path;
  const access = useView<Access>("access").data;
  const [menuOpen, setMenuOpen] = useState(false);
  const main = useRef<HTMLElement>(null);
  const pageKey = path.join("/");
  const shownKey = useRef(pageKey);
  useEffect(() => {
    if (shownKey.current === pageKey) return;
    shownKey.current = pageKey;
    setMenuOpen(false);
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [pageKey]);

  const page = PAGES.find((item) => item.path === section);
  const Content = (rest.length ? page?.detail : page?.list) ?? NotFound;
  const visible = PAGES.filter((item) => !item.needs || access?.[item.needs]);
  return (
    <div class="frame">
      <header class={menuOpen ? "sidebar open" : "sidebar"}>
        <button type="button" class="skip" onClick={() => main.current?.focus()}>
          Skip to content
        </button>
        <div class="brand">
          <a href="#/">
            <img src="icon.svg" alt="" width="26" height="26" />
            SwarmPy
          </a>
          <button
            type="button"
            class="ghost menu"
            aria-label="Menu"
            aria-expanded={menuOpen}
            onClick={() => setMenuOpen(!menuOpen)}
          >
            <Icon of={Menu} />
          </button>
        </div>
        <nav aria-label="Main">
          {GROUPS.map((group) => {
            const items = visible.filter((item) => item.group === group);
            return (
              items.length > 0 && (
                <div key={group}>
                  {group && <div class="nav-group">{group}</div>}
                  {items.map((item) => (
                    <a
                      key={item.path}
                      href={href([item.path])}
                      onClick={() => setMenuOpen(false)}
                      aria-current={item === page ? "page" : undefined}
                    >
                      <Icon of={item.icon} />
                      {item.label}
                    </a>
                  ))}
                </div>
              )
            );
          })}
        </nav>
        <div class="account">
          <span class="user" title={status.user}>
            {userName(status.user ?? "") || (status.user === "" && "Administrator")}
          </span>
          {status.read_only && (
            <span title="To make changes, run swarmpy ui">
              <Badge>Read-only</Badge>
            </span>
          )}
          {status.can_log_out && <Logout />}
          <button
            type="button"
            class="ghost"
            aria-label={`Theme: ${theme}`}
            title={`Theme: ${theme}`}
            onClick={() => setTheme(NEXT_THEME[theme])}
          >
            <Icon of={THEMES[theme]} />
          </button>
        </div>
      </header>
      <main ref={main} tabIndex={-1}>
        <Banner status={status} />
        <Content key={pageKey} id={rest[0] ?? ""} path={rest} />
        <Toasts />
        <ActionDialog />
      </main>
    </div>
  );
}

function Banner({ status }: { status: Connection }) {
  const cause =
    status.state === "lost" ? "Connection lost" : capitalize(status.error?.message ?? "");
  if (!cause) return null;
  const isDenied = status.state !== "lost" && status.error?.kind === "PermissionDenied";
  return (
    <div class="banner" role="alert">
      <Icon of={WifiOff} />
      <span>
        <strong>{cause}.</strong>{" "}
        {isDenied
          ? capitalize(status.error?.remedy ?? "")
          : "Reconnecting. What you see may be out of date."}
      </span>
    </div>
  );
}

function NotFound() {
  return (
    <Page title="Page not found">
      <Empty>
        <a href="#/">Go to the overview</a>
      </Empty>
    </Page>
  );
}
