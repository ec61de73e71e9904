// Edits a stack's Compose file: located errors, then the plan, then a deployment of that plan.
import type { RefObject } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Card, Empty, ErrorNotice, Notice, ObjectPage, Page } from "../components/basics";
import { Messages, Plan } from "../components/Plan";
import { report } from "../components/Toasts";
import { keepFocusNear } from "../focus";
import { plural } from "../format";
import { useFirstMessage, useView } from "../live";
import { type Message, type PlanModel, type Planning, type Result, usePlanning } from "../planning";
import { href, useRoute } from "../router";
import type { CodeEditor, Marks } from "./codemirror";
import { type Draft, useDraft } from "./drafts";
import { variablesIn } from "./variables";

interface Source {
  text: string;
  seen: Draft["seen"];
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

const NO_PLAN = "Choose Plan or press Ctrl+Enter to see what a deployment would change.";
const NO_CHANGES = "No changes. The stack already matches this file.";
const EXAMPLE = `services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    deploy:
      replicas: 2
`;

export function NewStack() {
  return <Editor source={{ text: EXAMPLE, seen: {}, exported: false, missing: [] }} stack="" />;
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
  const { query } = useRoute();
  const given = stack || (query.get("name") ?? "");
  const initial = { name: given, text: source.text, variables: "", seen: source.seen };
  const id = `${stack ? "edit" : "new"} ${given}`;
  const { draft, isResumed, change, discard, forget } = useDraft(id, initial);
  const { text, variables } = draft;
  const names = useView<Names>(stack ? null : "new_stack", { name: draft.name }).data;
  const choices = names && !names.any_name ? names.namespaces : undefined;
  const name = choices && !choices.includes(draft.name) ? (choices[0] ?? "") : draft.name;
  const isTaken = Boolean(name) && names?.taken === name;
  const [reason, setReason] = useState("");
  const input = { ...draft, name, new: !stack };
  const planning = usePlanning({
    action: "deploy_stack",
    input: JSON.stringify(input),
    params: async () => ({ ...input, reason }),
  });
  const { plan, lastPlan, busy } = planning;
  const form = useRef<HTMLFormElement>(null);
  const editor = useRef<CodeEditor>(null);
  useEffect(() => editor.current?.mark(marksOf(plan)), [plan]);

  function makePlan(event: Event) {
    event.preventDefault();
    if (!isTaken) planning.makePlan();
  }
  function onDeployed(result: Result) {
    forget();
    report(result);
    location.hash = href(["stacks", name]);
  }
  function discardDraft(button: HTMLElement) {
    keepFocusNear(button);
    editor.current?.setText(source.text);
    discard();
  }

  const crumbs: [string, string][] = [["Stacks", "#/stacks"]];
  if (stack) crumbs.push([stack, href(["stacks", stack])]);
  const { original } = source;
  if (choices?.length === 0 && !lastPlan) {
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
      {isResumed && (
        <Notice tone="info" title="This is your draft, which is not deployed">
          <div class="spread">
            {JSON.stringify(draft.seen) === JSON.stringify(source.seen)
              ? "It is kept until you reload or close this tab."
              : "The stack has changed since you began it. The plan says who changed what."}
            <button type="button" onClick={(event) => discardDraft(event.currentTarget)}>
              Discard the draft
            </button>
          </div>
        </Notice>
      )}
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
            <NameField
              name={name}
              choices={choices}
              isTaken={isTaken}
              onChange={(name) => change({ name })}
            />
          )}
          <button type="submit" class={plan ? "" : "primary"} disabled={isTaken} aria-busy={busy}>
            Plan
          </button>
        </div>
        <Code
          editor={editor}
          initial={text}
          onChange={(text) => change({ text })}
          onSubmit={() => form.current?.requestSubmit()}
        />
        <Variables
          used={variablesIn(text)}
          stored={source.stored ?? []}
          value={variables}
          onChange={(variables) => change({ variables })}
        />
      </form>
      <Outcome
        planning={planning}
        reason={reason}
        onReason={setReason}
        onDone={onDeployed}
        onJump={({ line, column }) => editor.current?.select(line, column)}
      />
    </Page>
  );
}

/** The errors of the text, or its plan. It scrolls into view when either arrives. */
function Outcome(props: {
  planning: Planning;
  reason: string;
  onReason: (reason: string) => void;
  onDone: (result: Result) => void;
  onJump: (message: Message) => void;
}) {
  const { plan, lastPlan, error, busy } = props.planning;
  const element = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    if (lastPlan || error) element.current?.scrollIntoView({ block: "nearest" });
  }, [lastPlan, error]);
  // The errors stay while the user corrects them.
  const errors = lastPlan?.errors ?? [];
  const hint = busy ? "Planning…" : NO_PLAN;
  const reason = (
    <input
      aria-label="Reason"
      placeholder="Reason, for the history (optional)"
      value={props.reason}
      onInput={(event) => props.onReason(event.currentTarget.value)}
    />
  );
  return (
    <div ref={element} aria-live="polite">
      <Card title={errors.length ? plural(errors.length, "error") : "Plan"} flush>
        {plan?.changes.length ? (
          <Plan
            planning={props.planning}
            label="Deploy"
            danger={plan.changes.some(({ action }) => action === "removed")}
            controls={reason}
            onDone={props.onDone}
            onJump={props.onJump}
          />
        ) : (
          <div class="plan-body">
            {error && <ErrorNotice error={error} />}
            <Messages tone="bad" items={errors} onJump={props.onJump} />
            <Messages tone="warn" items={plan?.warnings ?? []} onJump={props.onJump} />
            {!errors.length && <Empty>{plan ? NO_CHANGES : hint}</Empty>}
          </div>
        )}
      </Card>
    </div>
  );
}

function marksOf(plan?: PlanModel): Marks {
  const marks: Marks = new Map();
  if (!plan) return marks;
  for (const { line } of plan.warnings) marks.set(line, "warn");
  for (const { line } of [...plan.risks, ...plan.errors]) marks.set(line, "bad");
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
