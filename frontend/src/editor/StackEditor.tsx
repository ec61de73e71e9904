// Edits a stack's Compose file: located errors, then the plan, then a deploy against its index.
import type { RefObject } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Result, report } from "../components/Actions";
import {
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
import { ObjectDiff, type PlannedChange } from "../components/History";
import { runAction } from "../components/Risks";
import { capitalize, plural } from "../format";
import { type ApiError, useFirstMessage, useView } from "../live";
import { href, useRoute } from "../router";
import type { CodeEditor, Marks } from "./codemirror";
import { variablesIn } from "./variables";

interface Source {
  text: string;
  exported: boolean;
  missing: string[];
  /** The stored file, if `text` is an export because the file alone does not suffice. */
  original?: string;
  /** The stored file does not suffice, but an export would show stored values. */
  export_hidden?: boolean;
  /** The branch and repository that the stack follows. */
  follows?: string;
  /** The names of the stored variables that a deploy gets. */
  stored?: string[];
}
/** The names that a new stack can get. */
interface Names {
  any_name: boolean;
  namespaces: string[];
  /** The entered name if it is taken, or else "". */
  taken: string;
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
  ports?: string[];
}
interface Plan {
  errors: Located[];
  warnings?: Located[];
  call_warnings: string[];
  index?: string;
  digests?: Record<string, string>;
  changes?: PlannedChange[];
  forecasts?: Record<string, Forecast>;
}

const EXAMPLE = `services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    deploy:
      replicas: 2
`;

/** Edits that were not deployed, by stack, with the text that they started from. */
const drafts = new Map<string, { base: string; text: string; variables: string }>();
addEventListener("beforeunload", (event) => {
  if (drafts.size) event.preventDefault();
});

export function NewStack() {
  return <Editor source={{ text: EXAMPLE, exported: false, missing: [] }} stack="" />;
}

export function EditStack({ name }: { name: string }) {
  const show_values = useRoute().query.has("show_values");
  const source = useFirstMessage<Source>("stack_source", { name, show_values });
  return (
    <ObjectPage view={source} kind={`Edit ${name}`} parent={[name, href(["stacks", name])]}>
      {(data) => <Editor source={data} stack={name} />}
    </ObjectPage>
  );
}

function Editor({ source, stack }: { source: Source; stack: string }) {
  const stored = drafts.get(stack);
  const draft = stored?.base === source.text ? stored : undefined;
  const { query } = useRoute();
  const [entered, setName] = useState(stack || (query.get("name") ?? ""));
  const names = useView<Names>(stack ? null : "new_stack", { name: entered }).data;
  const choices = names && !names.any_name ? names.namespaces : undefined;
  const name = choices && !choices.includes(entered) ? (choices[0] ?? "") : entered;
  const isTaken = Boolean(name) && names?.taken === name;
  const [text, setText] = useState(draft?.text ?? source.text);
  const [variables, setVariables] = useState(draft?.variables ?? "");
  const input = { name, text, variables, new: !stack };
  const [planned, setPlanned] = useState<{ input: typeof input; plan: Plan }>();
  const [error, setError] = useState<ApiError>();
  const [busy, setBusy] = useState(false);
  const form = useRef<HTMLFormElement>(null);
  const editor = useRef<CodeEditor>(null);
  const plan = planned?.plan;
  const isCurrent = JSON.stringify(planned?.input) === JSON.stringify(input);
  useEffect(() => {
    if (text === source.text && !variables) drafts.delete(stack);
    else drafts.set(stack, { base: source.text, text, variables });
  }, [stack, source.text, text, variables]);
  useEffect(() => editor.current?.mark(marksOf(isCurrent ? plan : undefined)), [plan, isCurrent]);

  async function run<T>(action: string, params: object): Promise<T | undefined> {
    if (busy) return;
    setBusy(true);
    const result = await runAction<T>(action, { ...input, ...params });
    setBusy(false);
    setError(result.error);
    if (result.error) setPlanned(undefined);
    return result.data;
  }
  async function makePlan(event: Event) {
    event.preventDefault();
    if (isTaken) return;
    const result = await run<Plan>("plan_stack", {});
    if (result) setPlanned({ input, plan: result });
    requestAnimationFrame(() =>
      document.querySelector(".plan")?.scrollIntoView({ block: "nearest" }),
    );
  }
  async function deploy(reason: string) {
    const params = { index: plan?.index, digests: plan?.digests, reason };
    const result = await run<Result>("deploy_stack", params);
    if (!result) return;
    drafts.delete(stack);
    const unseen = result.call_warnings.filter((item) => !plan?.call_warnings.includes(item));
    report({ ...result, call_warnings: unseen });
    location.hash = href(["stacks", name]);
  }
  const jumpTo = ({ line, column }: Located) => editor.current?.select(line, column);
  const warnings = [
    ...(plan?.warnings ?? []),
    ...(plan?.call_warnings ?? []).map((item) => ({
      line: 0,
      column: 0,
      message: capitalize(item),
    })),
  ];

  const crumbs: [string, string][] = [["Stacks", "#/stacks"]];
  if (stack) crumbs.push([stack, href(["stacks", stack])]);
  const { original } = source;
  if (choices?.length === 0 && !planned) {
    return (
      <Page title="New stack" crumbs={crumbs}>
        <Empty>
          You have no empty namespace in which you may deploy. Ask an administrator for one.
        </Empty>
      </Page>
    );
  }
  return (
    <Page title={stack ? `Edit ${stack}` : "New stack"} crumbs={crumbs}>
      {source.follows && (
        <Notice tone="warn" title="This stack follows Git">
          <p class="wrap">
            It deploys {source.follows}. The next commit that changes the stack replaces what you
            deploy here.
          </p>
        </Notice>
      )}
      {source.export_hidden && (
        <Notice tone="info" title="Stored values are hidden">
          <p>
            {source.text
              ? "This is the stored file. With the current variables, it does not reproduce the last deploy, so check the plan."
              : "The original file is not stored."}{" "}
            A generated text reproduces the last deploy, but has values such as passwords in place
            of the variables.
          </p>
          <a href={href(["stacks", stack, "edit"], { show_values: "1" })}>
            Show the generated text with its values
          </a>
        </Notice>
      )}
      {source.exported && (
        <Notice tone="info" title="This text was generated from the last deploy">
          <div class="spread">
            {original
              ? "The stored file depends on variables or on other files."
              : "The original file is not stored."}
            {original && (
              <button type="button" onClick={() => editor.current?.setText(original)}>
                Use the stored file
              </button>
            )}
          </div>
        </Notice>
      )}
      {source.missing.length > 0 && (
        <Notice tone="warn" title="A deploy removes what a Compose file cannot express">
          {source.missing.join(", ")}
        </Notice>
      )}
      <form ref={form} class="card" onSubmit={makePlan}>
        <div class="card-head">
          {stack ? (
            <h2>Compose file</h2>
          ) : (
            <NameField name={name} choices={choices} isTaken={isTaken} onChange={setName} />
          )}
          <button
            type="submit"
            class={isCurrent ? "" : "primary"}
            disabled={isTaken}
            aria-busy={busy}
          >
            Plan
          </button>
        </div>
        <Code
          editor={editor}
          initial={text}
          onChange={setText}
          onSubmit={() => form.current?.requestSubmit()}
        />
        <Variables
          used={variablesIn(text)}
          stored={source.stored ?? []}
          value={variables}
          onChange={setVariables}
        />
      </form>
      <div class="column plan" aria-live="polite">
        {error && <ErrorNotice error={error} />}
        {plan && <Messages tone="bad" noun="error" items={plan.errors} onJump={jumpTo} />}
        <Messages tone="warn" noun="warning" items={warnings} onJump={jumpTo} />
        {!plan?.errors.length && (
          <Card title="Plan" flush>
            {plan && isCurrent ? (
              <PlanDetails plan={plan} busy={busy} onDeploy={deploy} />
            ) : (
              <Empty>Choose Plan or press Ctrl+Enter to see what a deploy would change.</Empty>
            )}
          </Card>
        )}
      </div>
    </Page>
  );
}

function marksOf(plan?: Plan): Marks {
  const marks: Marks = new Map();
  for (const { line } of plan?.warnings ?? []) marks.set(line, "warn");
  for (const { line } of plan?.errors ?? []) marks.set(line, "bad");
  marks.delete(0);
  return marks;
}

/** With `choices`, the user may not create a namespace, and picks an empty one. */
function NameField(props: {
  name: string;
  choices?: string[];
  isTaken: boolean;
  onChange: (name: string) => void;
}) {
  const { name, choices, isTaken } = props;
  const common = {
    id: "stack-name",
    value: name,
    onInput: (event: Event) => props.onChange((event.currentTarget as HTMLInputElement).value),
  };
  return (
    <div class="row">
      <label for={common.id}>Stack name</label>
      {choices ? (
        <select {...common}>
          {choices.map((choice) => (
            <option key={choice}>{choice}</option>
          ))}
        </select>
      ) : (
        <input
          {...common}
          required
          pattern="[a-zA-Z0-9][a-zA-Z0-9_\-]{0,62}"
          title="1 to 63 letters, digits, - and _"
          size={16}
          aria-invalid={isTaken}
        />
      )}
      {isTaken && (
        <p class="invalid" role="alert">
          This name is taken. Choose another, or <a href={href(["stacks", name])}>open {name}</a>.
        </p>
      )}
    </div>
  );
}

function Code(props: {
  editor: RefObject<CodeEditor | null>;
  initial: string;
  onChange: (text: string) => void;
  onSubmit: () => void;
}) {
  const { editor } = props;
  const host = useRef<HTMLDivElement>(null);
  const [state, setState] = useState<"loading" | "ready" | "failed">("loading");
  useEffect(() => {
    import("./codemirror").then(
      ({ openEditor }) => {
        if (!host.current) return;
        const on = { change: props.onChange, submit: props.onSubmit };
        editor.current = openEditor(host.current, "Compose file", props.initial, on);
        setState("ready");
      },
      () => setState("failed"),
    );
    return () => editor.current?.destroy();
  }, []);
  return (
    <div class="editor">
      {state === "loading" && <p class="empty loading">Loading…</p>}
      {state === "failed" && <Empty>The editor could not be loaded. Reload the page.</Empty>}
      <div ref={host} />
    </div>
  );
}

function Variables(props: {
  used: string[];
  stored: string[];
  value: string;
  onChange: (text: string) => void;
}) {
  const { used, stored, value } = props;
  return (
    <div class="field variables">
      <label for="variables">Variables</label>
      <textarea
        id="variables"
        class="mono"
        rows={Math.min(8, Math.max(2, value.split("\n").length))}
        wrap="off"
        spellcheck={false}
        autocomplete="off"
        autocapitalize="off"
        placeholder={`${used[0] ?? "NAME"}=value`}
        aria-describedby="variables-hint"
        value={value}
        onInput={(event) => props.onChange(event.currentTarget.value)}
        onKeyDown={(event) => {
          const isSubmit = event.key === "Enter" && (event.ctrlKey || event.metaKey);
          if (isSubmit) event.currentTarget.form?.requestSubmit();
        }}
      />
      <p id="variables-hint" class="hint wrap">
        {used.length > 0 && `The file uses ${used.join(", ")}. `}
        {stored.length > 0 && `The stack stores ${stored.join(", ")}. `}
        Values that you write here, as in a .env file, apply to this deploy only.
      </p>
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
        {changes.map((change) => {
          const { kind, name } = change;
          const forecast = kind === "service" ? forecasts[name] : undefined;
          return (
            <li key={`${kind} ${name}`}>
              <ObjectDiff change={change} />
              {forecast && <p class="muted">{describeForecast(forecast)}</p>}
              {forecast?.ports?.map((note) => (
                <p key={note} class="muted">
                  {note}
                </p>
              ))}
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
