// Edits a stack's Compose file: located errors, then the plan, then a deploy against its index.
import { useEffect, useRef, useState } from "preact/hooks";
import { toast } from "../components/Actions";
import {
  Badge,
  Card,
  Empty,
  ErrorNotice,
  Icon,
  Notice,
  ObjectPage,
  Page,
  TONE_ICONS,
  type Tone,
} from "../components/basics";
import { type Change, Diff } from "../components/History";
import { plural } from "../format";
import { type ApiError, type Live, runAction, useStream } from "../live";
import { href } from "../router";

interface Source {
  text: string;
  exported: boolean;
  missing: string[];
}
interface Located {
  line: number;
  column: number;
  message: string;
}
interface Forecast {
  started: number;
  replaced: number;
  stopped: number;
  nodes: [string, number][];
  pending: string;
}
interface Plan {
  errors: Located[];
  warnings?: Located[];
  index?: string;
  digests?: Record<string, string>;
  changes?: { kind: string; name: string; action: string; fields: Change[] }[];
  forecasts?: Record<string, Forecast>;
}

const EXAMPLE = `services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    deploy:
      replicas: 2
`;
const ACTION_TONES: Record<string, Tone> = { created: "ok", updated: "info", removed: "bad" };
const ACTION_LABELS: Record<string, string> = {
  created: "create",
  updated: "update",
  removed: "remove",
};

/** Edits that were not deployed, by stack, with the text that they started from. */
const drafts = new Map<string, { base: string; text: string }>();
addEventListener("beforeunload", (event) => {
  if (drafts.size) event.preventDefault();
});

export function NewStack() {
  return <Editor source={{ text: EXAMPLE, exported: false, missing: [] }} stack="" />;
}

export function EditStack({ name }: { name: string }) {
  const [source, setSource] = useState<Live<Source>>({});
  // Unsubscribing keeps a reconnection from replacing the text.
  useStream<Source>(source.data ? null : "stack_source", { name }, (message) => {
    if (message.data || message.error) setSource(message);
  });
  return (
    <ObjectPage view={source} kind={`Edit ${name}`} parent={[name, href(["stacks", name])]}>
      {(data) => <Editor source={data} stack={name} />}
    </ObjectPage>
  );
}

function Editor({ source, stack }: { source: Source; stack: string }) {
  const draft = drafts.get(stack);
  const [name, setName] = useState(stack);
  const [text, setText] = useState(draft?.base === source.text ? draft.text : source.text);
  const [planned, setPlanned] = useState<{ name: string; text: string; plan: Plan }>();
  const [error, setError] = useState<ApiError>();
  const [busy, setBusy] = useState(false);
  const area = useRef<HTMLTextAreaElement>(null);
  const plan = planned?.plan;
  const isCurrent = planned?.text === text && planned.name === name;
  useEffect(() => {
    if (text === source.text) drafts.delete(stack);
    else drafts.set(stack, { base: source.text, text });
  }, [stack, source, text]);

  async function run<T>(action: string, params: object): Promise<T | undefined> {
    if (busy) return;
    setBusy(true);
    const result = await runAction<T>(action, { name, text, ...params });
    setBusy(false);
    setError(result.error);
    if (result.error) setPlanned(undefined);
    return result.data;
  }
  async function makePlan(event: Event) {
    event.preventDefault();
    const result = await run<Plan>("plan_stack", {});
    if (result) setPlanned({ name, text, plan: result });
    requestAnimationFrame(() =>
      document.querySelector(".plan")?.scrollIntoView({ block: "nearest" }),
    );
  }
  async function deploy(reason: string) {
    const params = { index: plan?.index, digests: plan?.digests, reason };
    const result = await run<{ message: string }>("deploy_stack", params);
    if (!result) return;
    drafts.delete(stack);
    toast(result.message);
    location.hash = href(["stacks", name]);
  }
  function jumpTo({ line, column }: Located) {
    const lines = text.split("\n");
    const start = lines.slice(0, line - 1).reduce((sum, item) => sum + item.length + 1, 0);
    area.current?.focus();
    area.current?.setSelectionRange(start + column - 1, start + (lines[line - 1]?.length ?? 0));
    document.querySelector(`.gutter > :nth-child(${line})`)?.scrollIntoView({ block: "nearest" });
  }

  const crumbs: [string, string][] = [["Stacks", "#/stacks"]];
  if (stack) crumbs.push([stack, href(["stacks", stack])]);
  return (
    <Page title={stack ? `Edit ${stack}` : "New stack"} crumbs={crumbs}>
      {source.exported && (
        <Notice tone="info" title="This text was generated from the last deploy">
          The original file is not stored, or it depends on other files or on variables.
        </Notice>
      )}
      {source.missing.length > 0 && (
        <Notice tone="warn" title="A deploy removes what a Compose file cannot express">
          {source.missing.join(", ")}
        </Notice>
      )}
      <div class="grid">
        <form class="card" onSubmit={makePlan}>
          <div class="card-head">
            {stack ? (
              <h2>Compose file</h2>
            ) : (
              <label class="check">
                Stack name
                <input
                  required
                  pattern="[a-zA-Z0-9][a-zA-Z0-9_\-]{0,62}"
                  title="1 to 63 letters, digits, - and _"
                  size={16}
                  value={name}
                  onInput={(event) => setName(event.currentTarget.value)}
                />
              </label>
            )}
            <button type="submit" class={isCurrent ? "" : "primary"} aria-busy={busy}>
              Plan
            </button>
          </div>
          <div class="editor">
            <Gutter text={text} plan={isCurrent ? plan : undefined} />
            <textarea
              ref={area}
              aria-label="Compose file"
              spellcheck={false}
              autocapitalize="off"
              wrap="off"
              value={text}
              onInput={(event) => setText(event.currentTarget.value)}
              onKeyDown={onEditorKey}
            />
          </div>
        </form>
        <div class="column plan" aria-live="polite">
          {error && <ErrorNotice error={error} />}
          {plan && <Messages tone="bad" noun="error" items={plan.errors} onJump={jumpTo} />}
          {!plan?.errors.length && (
            <Card title="Plan" flush>
              {plan && isCurrent ? (
                <PlanDetails plan={plan} busy={busy} onDeploy={deploy} />
              ) : (
                <Empty>Choose Plan or press Ctrl+Enter to see what a deploy would change.</Empty>
              )}
            </Card>
          )}
          {plan && (
            <Messages tone="warn" noun="warning" items={plan.warnings ?? []} onJump={jumpTo} />
          )}
        </div>
      </div>
    </Page>
  );
}

/** Enter keeps the indentation, and Ctrl+Enter plans. Tab still moves the focus. */
function onEditorKey(event: KeyboardEvent) {
  if (event.key !== "Enter" || event.isComposing) return;
  const area = event.currentTarget as HTMLTextAreaElement;
  if (event.ctrlKey || event.metaKey) return area.form?.requestSubmit();
  const before = area.value.slice(0, area.selectionStart);
  const line = before.slice(before.lastIndexOf("\n") + 1);
  const indent = " ".repeat(line.search(/[^ ]|$/) + (line.endsWith(":") ? 2 : 0));
  // Unlike setRangeText, this can be undone.
  if (document.execCommand("insertText", false, `\n${indent}`)) event.preventDefault();
}

function Gutter({ text, plan }: { text: string; plan?: Plan }) {
  const tones = new Map<number, Tone>();
  for (const { line } of plan?.warnings ?? []) tones.set(line, "warn");
  for (const { line } of plan?.errors ?? []) tones.set(line, "bad");
  return (
    <div class="gutter" aria-hidden="true">
      {Array.from(text.split("\n").keys(), (index) => (
        <div key={index} class={tones.get(index + 1)}>
          {index + 1}
        </div>
      ))}
    </div>
  );
}

function Messages(props: {
  tone: Tone;
  noun: string;
  items: Located[];
  onJump: (item: Located) => void;
}) {
  if (!props.items.length) return null;
  return (
    <Card title={plural(props.items.length, props.noun)} flush>
      <ul class="list messages">
        {props.items.map((item) => (
          <li key={`${item.line}:${item.message}`} class={props.tone}>
            <Icon of={TONE_ICONS[props.tone]} />
            <span class="wrap">{item.message}</span>
            {item.line > 0 && (
              <button type="button" onClick={() => props.onJump(item)}>
                Line {item.line}
              </button>
            )}
          </li>
        ))}
      </ul>
    </Card>
  );
}

function describeForecast({ started, replaced, stopped, nodes }: Forecast): string {
  const effects = Object.entries({ starts: started, replaces: replaced, stops: stopped })
    .filter(([, number]) => number)
    .map(([verb, number]) => `${verb} ${plural(number, "task")}`);
  const places = nodes.map(([node, number]) => `${number} on ${node}`).join(", ");
  return effects.length ? `This ${effects.join(" and ")}${places && `: ${places}`}.` : "";
}

function PlanDetails(props: { plan: Plan; busy: boolean; onDeploy: (reason: string) => void }) {
  const { changes = [], forecasts = {} } = props.plan;
  const [reason, setReason] = useState("");
  const [confirmed, setConfirmed] = useState(false);
  const removed = changes.filter((change) => change.action === "removed").length;
  if (!changes.length) return <Empty>No changes. The stack already matches this file.</Empty>;
  return (
    <>
      <ul class="list history">
        {changes.map(({ kind, name, action, fields }) => {
          const forecast = kind === "service" ? forecasts[name] : undefined;
          return (
            <li key={`${kind} ${name}`}>
              <div class="row">
                <Badge tone={ACTION_TONES[action]}>{ACTION_LABELS[action] ?? action}</Badge>
                <span class="muted">{kind}</span>
                <strong class="wrap">{name}</strong>
              </div>
              <Diff changes={fields} />
              {forecast && <p class="muted">{describeForecast(forecast)}</p>}
              {forecast?.pending && (
                <Notice tone="warn" title="Some tasks would stay pending">
                  {forecast.pending}
                </Notice>
              )}
            </li>
          );
        })}
      </ul>
      <form
        class="deploy"
        onSubmit={(event) => {
          event.preventDefault();
          props.onDeploy(reason);
        }}
      >
        {removed > 0 && (
          <label class="check">
            <input
              type="checkbox"
              required
              checked={confirmed}
              onChange={() => setConfirmed(!confirmed)}
            />
            Remove {plural(removed, "object")} from the stack
          </label>
        )}
        <input
          aria-label="Reason"
          placeholder="Reason, for the history (optional)"
          value={reason}
          onInput={(event) => setReason(event.currentTarget.value)}
        />
        <button type="submit" class={removed ? "danger" : "primary"} aria-busy={props.busy}>
          Deploy
        </button>
      </form>
    </>
  );
}
