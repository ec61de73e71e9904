// Buttons for the actions that the server offers, their dialog, and result messages.
import { X } from "lucide";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { capitalize } from "../format";
import { type ApiError, type Live, type Params, useView } from "../live";
import { href } from "../router";
import { Store, useStore } from "../store";
import { ErrorNotice, Icon, Notice, TONE_ICONS, type Tone } from "./basics";
import { Command } from "./Command";
import { type Field, FieldInput, initialValues, paramsOf } from "./fields";
import { runAction } from "./Risks";

/** One result of `permitted` in swarmpy/dashboard/views.py. */
export interface Offer {
  action: string;
  label: string;
  subject: string;
  params: Params;
  confirm: string;
  danger: boolean;
  fields: Field[];
  submit: string;
  next_page: string[];
}
export interface Result {
  message: string;
  /** The managers' warnings about the calls that the action made. */
  call_warnings: string[];
  commands?: [description: string, command: string][];
}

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

export function Toasts() {
  return (
    <div class="toasts" role="status">
      {useStore(toasts).map(({ id, tone, text }) => (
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

export function report({ message, call_warnings }: Result) {
  for (const warning of call_warnings) toast(warning, "warn");
  toast(message);
}

const actionCount = new Store(0);
/** Counts the completed actions. As a parameter, it reloads a view whose data cannot be watched. */
export const useActionCount = () => useStore(actionCount);

async function take(offer: Offer, entered: Params = {}): Promise<Live<Result>> {
  const result = await runAction<Result>(offer.action, { ...offer.params, ...entered });
  if (!result.data) return result;
  actionCount.set(actionCount.value + 1);
  if (!result.data.commands) report(result.data);
  if (offer.next_page.length) location.hash = href(offer.next_page);
  return result;
}

export function Actions({ offers, primary }: { offers: Offer[]; primary?: boolean }) {
  const [asking, setAsking] = useState<Offer>();
  const [busy, setBusy] = useState(false);
  async function start(offer: Offer) {
    if (offer.confirm || offer.fields.length) return setAsking(offer);
    if (busy) return;
    setBusy(true);
    const { error } = await take(offer);
    setBusy(false);
    if (error) toast([error.message, error.remedy].filter(Boolean).join(": "), "bad");
  }
  return (
    <div class="actions">
      {offers.map((offer) => (
        <button
          key={offer.label}
          type="button"
          class={primary ? "primary" : undefined}
          onClick={() => start(offer)}
        >
          {offer.label}
        </button>
      ))}
      {asking && <Dialog offer={asking} onClose={() => setAsking(undefined)} />}
    </div>
  );
}

/** The button that creates an object, if `view` offers it to the user. */
export function NewObject({ view, primary = true }: { view: string; primary?: boolean }) {
  const offers = useView<{ offers: Offer[] }>(view).data?.offers ?? [];
  return <Actions offers={offers} primary={primary} />;
}

function Dialog({ offer, onClose }: { offer: Offer; onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const [values, setValues] = useState(() => initialValues(offer.fields));
  const [error, setError] = useState<ApiError>();
  const [result, setResult] = useState<Result>();
  const [busy, setBusy] = useState(false);
  const close = () => dialog.current?.close();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  useLayoutEffect(() => {
    if (result) dialog.current?.querySelector("button")?.focus();
  }, [result]);
  async function submit(event: Event) {
    event.preventDefault();
    if (busy) return;
    setBusy(true);
    const { data, error }: Live<Result> = await paramsOf(offer.fields, values).then(
      (entered) => take(offer, entered),
      ({ message }) => ({ error: { kind: "InvalidInput", message, remedy: "" } }),
    );
    setBusy(false);
    setError(error);
    if (data?.commands) setResult(data);
    else if (data) close();
  }
  const groups = new Set(offer.fields.map((field) => field.group).filter(Boolean));
  const inputsOf = (group: string) =>
    offer.fields
      .filter((field) => field.group === group)
      .map((field) => (
        <FieldInput
          key={field.name}
          field={field}
          subject={offer.subject}
          value={values[field.name] ?? ""}
          onChange={(value) => setValues((old) => ({ ...old, [field.name]: value }))}
        />
      ));
  const isWide = result || offer.fields.some((field) => field.kind === "content");
  return (
    <dialog ref={dialog} class={isWide ? "wide" : ""} onClose={onClose} aria-labelledby={titleId}>
      {result ? (
        <Commands result={result} titleId={titleId} onDone={close} />
      ) : (
        <form class="column" onSubmit={submit}>
          <h2 id={titleId}>{offer.subject ? `${offer.label} ${offer.subject}?` : offer.label}</h2>
          {offer.confirm && <p>{offer.confirm}</p>}
          {inputsOf("")}
          {[...groups].map((group) => (
            <details key={group}>
              <summary>{group}</summary>
              <div class="column">{inputsOf(group)}</div>
            </details>
          ))}
          {error && <ErrorNotice error={error} />}
          <div class="actions end">
            <button type="button" onClick={close}>
              Cancel
            </button>
            <button type="submit" class={offer.danger ? "danger" : "primary"} aria-busy={busy}>
              {offer.submit}
            </button>
          </div>
        </form>
      )}
    </dialog>
  );
}

function Commands(props: { result: Result; titleId: string; onDone: () => void }) {
  const { message, call_warnings, commands = [] } = props.result;
  return (
    <div class="column">
      <h2 id={props.titleId}>{message}</h2>
      {call_warnings.map((warning) => (
        <Notice key={warning} tone="warn" title={capitalize(warning)} />
      ))}
      {commands.map(([description, command]) => (
        <div key={description} class="field">
          <p>{description}</p>
          <Command text={command} />
        </div>
      ))}
      <div class="actions end">
        <button type="button" class="primary" onClick={props.onDone}>
          Done
        </button>
      </div>
    </div>
  );
}
