// Small components that every page uses.
import { CircleAlert, CircleCheck, type IconNode, Info, Search, TriangleAlert } from "lucide";
import { type ComponentChildren, h } from "preact";
import { useEffect } from "preact/hooks";
import { capitalize, duration } from "../format";
import { type ApiError, type Live, nowMs, useIsStale } from "../live";
import { Store, useStore } from "../store";

export type Tone = "ok" | "info" | "warn" | "bad" | "neutral";
type Children = { children?: ComponentChildren };

export const TONE_ICONS = {
  ok: CircleCheck,
  info: Info,
  neutral: Info,
  warn: TriangleAlert,
  bad: CircleAlert,
};

export function Icon({ of }: { of: IconNode }) {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      {of.map(([tag, attributes]) => h(tag, attributes))}
    </svg>
  );
}

interface PageProps extends Children {
  title: string;
  /** Links to the parent pages, as [label, href]. */
  crumbs?: [string, string][];
  badge?: ComponentChildren;
  subtitle?: ComponentChildren;
  actions?: ComponentChildren;
}

export function Page({ title, crumbs, badge, subtitle, actions, children }: PageProps) {
  useEffect(() => {
    document.title = `${title} · SwarmPy`;
  }, [title]);
  return (
    <div class="page">
      <div class="page-head">
        <div>
          {crumbs && (
            <nav class="crumbs" aria-label="Breadcrumb">
              {crumbs.map(([label, link]) => (
                <a key={link} href={link}>
                  {label}
                </a>
              ))}
            </nav>
          )}
          <div class="title">
            <h1>{title}</h1>
            {badge}
          </div>
          {subtitle && <p class="muted">{subtitle}</p>}
        </div>
        {actions}
      </div>
      {children}
    </div>
  );
}

/** `flush` removes the padding, for tables and lists. */
export function Card(
  props: Children & { title?: string; aside?: ComponentChildren; flush?: boolean },
) {
  return (
    <section class="card">
      {props.title && (
        <div class="card-head">
          <h2>{props.title}</h2>
          {props.aside}
        </div>
      )}
      <div class={props.flush ? undefined : "card-body"}>{props.children}</div>
    </section>
  );
}

export function Badge({ tone = "neutral", children }: Children & { tone?: Tone }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** A search field. `label` is its accessible name and its placeholder. */
export function SearchBox(props: {
  label: string;
  value: string;
  onChange: (text: string) => void;
}) {
  return (
    <label class="search">
      <Icon of={Search} />
      <input
        type="search"
        aria-label={props.label}
        placeholder={props.label}
        value={props.value}
        onInput={(event) => props.onChange(event.currentTarget.value)}
      />
    </label>
  );
}

export function Empty({ children }: Children) {
  return <p class="empty">{children}</p>;
}

export function Notice({ tone, title, children }: Children & { tone: Tone; title: string }) {
  return (
    <div class={`notice ${tone}`}>
      <Icon of={TONE_ICONS[tone]} />
      <div>
        <strong>{title}</strong>
        {children && <div>{children}</div>}
      </div>
    </div>
  );
}

export function ErrorNotice({ error }: { error: ApiError }) {
  return (
    <div role="alert">
      <Notice tone="bad" title={capitalize(error.message)}>
        {error.remedy}
      </Notice>
    </div>
  );
}

/** Renders a view's model once it has arrived, or else its error. */
export function Loaded<T>(props: { view: Live<T>; children: (data: T) => ComponentChildren }) {
  const isStale = useIsStale();
  if (props.view.error) return <ErrorNotice error={props.view.error} />;
  if (props.view.data === undefined && isStale) return <Empty>Waiting for a connection.</Empty>;
  if (props.view.data === undefined) return <p class="empty loading">Loading…</p>;
  return <>{props.children(props.view.data)}</>;
}

/** Labelled values. Empty ones are omitted. */
export function Facts({ items }: { items: [string, ComponentChildren][] }) {
  const isEmpty = (value: unknown) =>
    Array.isArray(value) ? !value.length : !value && value !== 0;
  return (
    <dl class="facts">
      {items
        .filter(([, value]) => !isEmpty(value))
        .map(([label, value]) => (
          <div key={label}>
            <dt>{label}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

const tick = new Store(0);
setInterval(() => tick.set(tick.value + 1), 1000);

/** A relative time, such as "5 min ago" or "in 2 h". */
export function Time({ ms }: { ms: number }) {
  useStore(tick);
  if (!ms) return <span class="muted">–</span>;
  const age = nowMs() - ms;
  const date = new Date(ms);
  return (
    <time dateTime={date.toISOString()} title={date.toLocaleString()}>
      {age < -2000 ? `in ${duration(age)}` : `${duration(Math.max(0, age))} ago`}
    </time>
  );
}

/** The page of one object: `children` once it has arrived, or else a page with the error. */
export function ObjectPage<T>(props: {
  view: Live<T>;
  kind: string;
  parent: [string, string];
  children: (data: T) => ComponentChildren;
}) {
  const { view, kind, parent, children } = props;
  if (view.data !== undefined) return <>{children(view.data)}</>;
  return (
    <Page title={kind} crumbs={[parent]}>
      <Loaded view={view}>{children}</Loaded>
    </Page>
  );
}
