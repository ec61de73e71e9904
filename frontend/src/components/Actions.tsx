// Buttons for the actions that the server offers, their confirmation dialog, and result messages.
import { X } from "lucide";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { capitalize } from "../format";
import { type ApiError, type Params, runAction } from "../live";
import { Store, useStore } from "../store";
import { ErrorNotice, Icon, TONE_ICONS, type Tone } from "./basics";

/** One result of `permitted` in swarmpy/dashboard/views.py. */
export interface Offer {
  action: string;
  label: string;
  subject: string;
  params: Params;
  confirm: string;
  danger: boolean;
  number: [name: string, label: string, initial: number] | null;
}

const TOAST_MS = 6000;
const toasts = new Store<{ id: number; tone: Tone; text: string }[]>([]);
const dismiss = (id: number) => toasts.set(toasts.value.filter((item) => item.id !== id));
let lastToastId = 0;

/** Shows a message. An error stays until it is dismissed. */
export function toast(text: string, tone: Tone = "ok") {
  const id = ++lastToastId;
  toasts.set([...toasts.value.slice(-3), { id, tone, text: capitalize(text) }]);
  if (tone !== "bad") setTimeout(() => dismiss(id), TOAST_MS);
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

export function Actions({ offers }: { offers: Offer[] }) {
  const [asking, setAsking] = useState<Offer>();
  const [busy, setBusy] = useState(false);
  async function start(offer: Offer) {
    if (offer.confirm || offer.number) return setAsking(offer);
    if (busy) return;
    setBusy(true);
    const { data, error } = await runAction(offer.action, offer.params);
    setBusy(false);
    if (data) toast(data.message);
    if (error) toast([error.message, error.remedy].filter(Boolean).join(": "), "bad");
  }
  return (
    <div class="actions">
      {offers.map((offer) => (
        <button key={offer.label} type="button" onClick={() => start(offer)}>
          {offer.label}
        </button>
      ))}
      {asking && <Confirm offer={asking} onClose={() => setAsking(undefined)} />}
    </div>
  );
}

function Confirm({ offer, onClose }: { offer: Offer; onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const [value, setValue] = useState(String(offer.number?.[2] ?? ""));
  const [error, setError] = useState<ApiError>();
  const [busy, setBusy] = useState(false);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  async function submit(event: Event) {
    event.preventDefault();
    if (busy) return;
    setBusy(true);
    const entered = offer.number ? { [offer.number[0]]: Number(value) } : {};
    const result = await runAction(offer.action, { ...offer.params, ...entered });
    setBusy(false);
    setError(result.error);
    if (!result.data) return;
    toast(result.data.message);
    dialog.current?.close();
  }
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby={titleId}>
      <form class="column" onSubmit={submit}>
        <h2 id={titleId}>
          {offer.label} {offer.subject}?
        </h2>
        {offer.confirm && <p>{offer.confirm}</p>}
        {offer.number && (
          <label class="field">
            {offer.number[1]}
            <input
              type="number"
              min="0"
              required
              value={value}
              onInput={(event) => setValue(event.currentTarget.value)}
            />
          </label>
        )}
        {error && <ErrorNotice error={error} />}
        <div class="actions end">
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button type="submit" class={offer.danger ? "danger" : "primary"} aria-busy={busy}>
            {offer.label}
          </button>
        </div>
      </form>
    </dialog>
  );
}
