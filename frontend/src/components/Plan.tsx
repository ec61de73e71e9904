// What an action would do, and the button that runs it once each risk is accepted.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { capitalize } from "../format";
import type { ApiError } from "../live";
import type { Message, PlanModel, Planning, Result } from "../planning";
import { ErrorNotice, Icon, TONE_ICONS, type Tone } from "./basics";
import { ObjectDiff } from "./Diff";

type OnJump = (message: Message) => void;
interface Props {
  planning: Planning;
  /** The button's. */
  label: string;
  danger: boolean;
  onDone: (result: Result) => void;
  /** The inputs above the plan. */
  children?: ComponentChildren;
  /** The controls before the button. */
  controls?: ComponentChildren;
  onJump?: OnJump;
}

export function Plan({ planning, label, danger, onDone, children, controls, onJump }: Props) {
  const { plan, error, busy } = planning;
  const [choice, setChoice] = useState<{ plan?: PlanModel; texts: string[] }>({ texts: [] });
  // What was accepted for one plan does not count for the next.
  const accepted = choice.plan === plan ? choice.texts : [];
  const risks = plan?.risks ?? [];
  const isBlocked = risks.some(({ text }) => !accepted.includes(text));
  function toggle(text: string) {
    const others = accepted.filter((item) => item !== text);
    setChoice({ plan, texts: accepted.includes(text) ? others : [...others, text] });
  }
  async function submit(event: Event) {
    event.preventDefault();
    if (isBlocked) return;
    const result = await planning.run();
    if (result) onDone(result);
  }
  return (
    <form class="plan" onSubmit={submit}>
      <div class="plan-body">
        {children}
        {plan && <Details plan={plan} onJump={onJump} />}
      </div>
      <div class="plan-foot">
        {error && <ErrorNotice error={withoutRepetition(error, risks)} />}
        <div aria-live="polite">
          {risks.length > 0 && (
            <fieldset class="risks">
              <legend>Accept {risks.length > 1 ? "each risk" : "the risk"} to continue</legend>
              {risks.map((risk) => (
                <div key={risk.text} class="spread">
                  <label>
                    <input
                      type="checkbox"
                      checked={accepted.includes(risk.text)}
                      onChange={() => toggle(risk.text)}
                    />
                    {capitalize(risk.text)}
                  </label>
                  <LineButton message={risk} onJump={onJump} />
                </div>
              ))}
            </fieldset>
          )}
        </div>
        <div class="actions end">
          {controls}
          {/* Unlike `disabled`, this keeps the focus if a risk appears after a click. */}
          <button
            type="submit"
            class={danger || risks.length ? "danger" : "primary"}
            aria-disabled={isBlocked}
            aria-busy={busy}
          >
            {label}
          </button>
        </div>
      </div>
    </form>
  );
}

/** The refusal of an outdated plan names the change, which the new plan has as a risk too. */
function withoutRepetition(error: ApiError, risks: Message[]): ApiError {
  const isRepeated = risks.some(({ text }) => text.startsWith(error.remedy));
  return isRepeated ? { ...error, remedy: "" } : error;
}

function Details({ plan, onJump }: { plan: PlanModel; onJump?: OnJump }) {
  return (
    <>
      <Messages tone="warn" items={plan.warnings} onJump={onJump} />
      <Notes items={plan.notes} />
      {plan.changes.map((change) => (
        <div key={`${change.kind} ${change.name}`} class="change">
          <ObjectDiff change={change} />
          <Notes items={change.notes} />
        </div>
      ))}
    </>
  );
}

function Notes({ items }: { items: string[] }) {
  if (!items.length) return null;
  return <p class="notes">{items.join("\n")}</p>;
}

export function Messages(props: { tone: Tone; items: Message[]; onJump?: OnJump }) {
  if (!props.items.length) return null;
  return (
    <ul class={`messages ${props.tone}`}>
      {props.items.map((item) => (
        <li key={`${item.line}:${item.text}`}>
          <Icon of={TONE_ICONS[props.tone]} />
          <span class="wrap">{item.line ? item.text : capitalize(item.text)}</span>
          <LineButton message={item} onJump={props.onJump} />
        </li>
      ))}
    </ul>
  );
}

function LineButton({ message, onJump }: { message: Message; onJump?: OnJump }) {
  if (!message.line || !onJump) return null;
  return (
    <button type="button" class="line-button" onClick={() => onJump(message)}>
      Line {message.line}
    </button>
  );
}
