// Runs an action, and asks the user about the risks for which the leader has refused it.
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { capitalize } from "../format";
import { type Live, type Params, post } from "../live";
import { Store, useStore } from "../store";
import { Notice } from "./basics";

interface Question {
  risks: string[];
  answer: (isAccepted: boolean) => void;
}
const question = new Store<Question | undefined>(undefined);

/** Returns the action's result, or the refusal if the user does not accept its risks. */
export async function runAction<T = { message: string }>(name: string, params: Params) {
  const accepted: string[] = [];
  for (;;) {
    const body = accepted.length ? { ...params, accept: accepted.join("\n") } : params;
    const result: Live<T> = await post<T>(`api/actions/${name}`, body);
    const { error } = result;
    if (!error?.accept) return result;
    // The message's first line is a summary, and each further line is a risk.
    const risks = error.message.split("\n- ").slice(1);
    if (!(await new Promise<boolean>((answer) => question.set({ risks, answer })))) {
      return { error: { ...error, remedy: "" } } as Live<T>;
    }
    accepted.push(error.accept);
  }
}

export function RiskQuestion() {
  const asked = useStore(question);
  return asked ? <RiskDialog asked={asked} /> : null;
}

function RiskDialog({ asked }: { asked: Question }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  function onClose() {
    const isAccepted = dialog.current?.returnValue === "accept";
    question.set(undefined);
    asked.answer(isAccepted);
  }
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby={titleId}>
      <div class="column">
        <h2 id={titleId}>Continue despite the risk?</h2>
        {asked.risks.map((risk) => (
          <Notice key={risk} tone="bad" title={capitalize(risk)} />
        ))}
        <div class="actions end">
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button type="button" class="danger" onClick={() => dialog.current?.close("accept")}>
            Accept and continue
          </button>
        </div>
      </div>
    </dialog>
  );
}
