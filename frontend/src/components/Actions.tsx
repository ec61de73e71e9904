// Buttons for the actions that the server offers, and their dialog.
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { keepFocusNear } from "../focus";
import { capitalize } from "../format";
import { type Params, useView } from "../live";
import { fetchPlan, type Result, runPlan, usePlanning } from "../planning";
import { href } from "../router";
import { Store, useStore } from "../store";
import { Notice } from "./basics";
import { Command } from "./Command";
import { type Field, FieldInput, initialValues, inputKey, isTyped, paramsOf } from "./fields";
import { Plan } from "./Plan";
import { report, toast } from "./Toasts";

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

/** The dialog belongs to no row, so it keeps its input when the page changes behind it. */
const openOffer = new Store<Offer | undefined>(undefined);
addEventListener("hashchange", () => openOffer.set(undefined));

function finish(offer: Offer, result: Result) {
  report(result);
  if (offer.next_page.length) location.hash = href(offer.next_page);
}

/** Runs an action that asks nothing. Only a risk opens its dialog. */
async function runAtOnce(offer: Offer) {
  const planned = await fetchPlan(offer.action, offer.params);
  if (planned.data?.risks.length) return openOffer.set(offer);
  for (const { text } of planned.data?.warnings ?? []) toast(text, "warn");
  const ran = planned.data && (await runPlan(offer.action, offer.params, planned.data));
  const error = planned.error ?? ran?.error;
  if (error) toast([error.message, error.remedy].filter(Boolean).join(": "), "bad");
  if (ran?.data) finish(offer, ran.data);
}

export function Actions({ offers, primary }: { offers: Offer[]; primary?: boolean }) {
  const [busy, setBusy] = useState(false);
  async function start(offer: Offer, button: HTMLElement) {
    keepFocusNear(button);
    if (offer.confirm || offer.fields.length) return openOffer.set(offer);
    if (busy) return;
    setBusy(true);
    await runAtOnce(offer);
    setBusy(false);
  }
  return (
    <div class="actions">
      {offers.map((offer) => (
        <button
          key={offer.label}
          type="button"
          class={primary ? "primary" : undefined}
          onClick={(event) => start(offer, event.currentTarget)}
        >
          {offer.label}
        </button>
      ))}
    </div>
  );
}

/** The button that creates an object, if `view` offers it to the user. */
export function NewObject({ view, primary = true }: { view: string; primary?: boolean }) {
  const offers = useView<{ offers: Offer[] }>(view).data?.offers ?? [];
  return <Actions offers={offers} primary={primary} />;
}

export function ActionDialog() {
  const offer = useStore(openOffer);
  // The next user of this tab must not find the dialog of one whose session has ended.
  useLayoutEffect(() => () => openOffer.set(undefined), []);
  return offer ? <Dialog key={offer} offer={offer} /> : null;
}

function Dialog({ offer }: { offer: Offer }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const [values, setValues] = useState(() => initialValues(offer.fields));
  const [result, setResult] = useState<Result>();
  const planning = usePlanning({
    action: offer.action,
    input: inputKey(offer.fields, values),
    params: async () => ({
      ...offer.params,
      ...(await paramsOf(offer.fields, values, offer.subject)),
    }),
    // A text is incomplete or secret while it is being typed, so it is planned on submission.
    isEager: !offer.fields.some(isTyped),
  });
  const close = () => dialog.current?.close();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  useLayoutEffect(() => {
    if (result) dialog.current?.querySelector("button")?.focus();
  }, [result]);
  function onDone(done: Result) {
    if (done.commands) return setResult(done);
    close();
    finish(offer, done);
  }
  function onClose() {
    if (openOffer.value === offer) openOffer.set(undefined);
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
  const isWide =
    result ||
    planning.lastPlan?.changes.length ||
    offer.fields.some((field) => field.kind === "content");
  const cancel = (
    <button type="button" onClick={close}>
      Cancel
    </button>
  );
  return (
    <dialog ref={dialog} class={isWide ? "wide" : ""} onClose={onClose} aria-labelledby={titleId}>
      {result ? (
        <Commands result={result} titleId={titleId} onDone={close} />
      ) : (
        <Plan
          planning={planning}
          label={offer.submit}
          danger={offer.danger}
          controls={cancel}
          onDone={onDone}
        >
          <h2 id={titleId}>{offer.subject ? `${offer.label} ${offer.subject}?` : offer.label}</h2>
          {offer.confirm && <p>{offer.confirm}</p>}
          {inputsOf("")}
          {[...groups].map((group) => (
            <details key={group}>
              <summary>{group}</summary>
              <div class="column">{inputsOf(group)}</div>
            </details>
          ))}
        </Plan>
      )}
    </dialog>
  );
}

function Commands(props: { result: Result; titleId: string; onDone: () => void }) {
  const { message, call_warnings, commands = [] } = props.result;
  return (
    <div class="plan-body">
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
