// The one way to act: get the server's plan for an action, and run the action with that plan.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { PlannedChange } from "./components/Diff";
import { type ApiError, type Live, type Params, post } from "./live";
import { Store, useStore } from "./store";

export interface Message {
  text: string;
  /** Its position in the editor's text, or 0. */
  line: number;
  column: number;
}
/** `Plan` in swarmpy/dashboard/plans.py. */
export interface PlanModel {
  errors: Message[];
  risks: Message[];
  warnings: Message[];
  notes: string[];
  changes: PlannedChange[];
  /** They accept all the risks, and tie the action to this plan. */
  params: Params;
}
export interface Result {
  message: string;
  /** The managers' warnings about the calls that the action made. */
  call_warnings: string[];
  commands?: [description: string, command: string][];
}

const PLAN_DELAY_MS = 250;

const actionCount = new Store(0);
/** Counts the completed actions. As a parameter, it reloads a view whose data cannot be watched. */
export const useActionCount = () => useStore(actionCount);

export async function fetchPlan(action: string, params: Params): Promise<Live<PlanModel>> {
  const planned = await post<PlanModel>(`api/plans/${action}`, params);
  if (planned.error?.kind !== "OutcomeUnknown") return planned;
  return { error: { ...planned.error, remedy: "nothing was changed; try again" } };
}

/** The result omits the warnings that the plan has shown. */
export async function runPlan(action: string, params: Params, plan: PlanModel) {
  const result = await post<Result>(`api/actions/${action}`, { ...params, ...plan.params });
  if (!result.data) return result;
  actionCount.set(actionCount.value + 1);
  const shown = [...plan.risks, ...plan.warnings];
  const isNew = (warning: string) => !shown.some(({ text }) => warning.endsWith(text));
  return { data: { ...result.data, call_warnings: result.data.call_warnings.filter(isNew) } };
}

/** Adds a risk that the leader has found only when it tried the action, such as a failed backup. */
function withRefusal(plan: PlanModel, { message, accept }: ApiError): PlanModel {
  return {
    ...plan,
    risks: [...plan.risks, { text: message, line: 0, column: 0 }],
    params: { ...plan.params, accept: [plan.params.accept, accept].filter(Boolean).join("\n") },
  };
}

export interface Planning {
  /** The plan for the current input. */
  plan?: PlanModel;
  /** The last plan, even if the input has changed since. */
  lastPlan?: PlanModel;
  error?: ApiError;
  busy: boolean;
  makePlan: () => void;
  /** Runs the action, after its risks are accepted. If it has no plan yet, a risk stops it. */
  run: () => Promise<Result | undefined>;
}
interface Options {
  action: string;
  /** Identifies the input. A plan applies only to the input for which it was made. */
  input: string;
  /** It may throw an Error for the user. */
  params: () => Promise<Params>;
  /** Make a plan for each input, without a request from the user. */
  isEager?: boolean;
}

export function usePlanning({ action, input, params, isEager }: Options): Planning {
  const [state, setState] = useState<{ input?: string; plan?: PlanModel; error?: ApiError }>({});
  const [busy, setBusy] = useState(false);
  const timer = useRef<number | undefined>(undefined);
  const lastRequest = useRef(0);
  const plan = state.input === input ? state.plan : undefined;

  /** `cause` stays visible beside the plan. Returns nothing if a later request has replaced it. */
  async function load(cause?: ApiError) {
    clearTimeout(timer.current);
    const request = ++lastRequest.current;
    const { data, error }: Live<PlanModel> = await params().then(
      (values) => fetchPlan(action, values),
      ({ message }) => ({ error: { kind: "InvalidInput", message, remedy: "" } }),
    );
    if (request !== lastRequest.current) return undefined;
    setState({ input, plan: data, error: error ?? cause });
    return data;
  }
  /** Withdraws the plan at once, so that it offers no button while the next one is made. */
  function replace() {
    setState({ plan: state.plan });
    return load();
  }
  async function perform() {
    const used = plan ?? (await load());
    if (!used || (!plan && used.risks.length)) return undefined;
    const { data, error } = await runPlan(action, await params(), used);
    if (error?.accept) setState({ input, plan: withRefusal(used, error) });
    else if (error?.kind === "StateConflict") await load(error);
    else if (error) setState({ input, plan: used, error });
    return data;
  }
  async function alone<T>(work: () => Promise<T>) {
    if (busy) return undefined;
    setBusy(true);
    try {
      return await work();
    } finally {
      setBusy(false);
    }
  }
  useLayoutEffect(() => {
    if (!isEager) return;
    timer.current = setTimeout(load, lastRequest.current ? PLAN_DELAY_MS : 0);
    return () => clearTimeout(timer.current);
  }, [input]);
  return {
    plan,
    lastPlan: state.plan,
    error: state.error,
    busy,
    makePlan: () => alone(replace),
    run: () => alone(perform),
  };
}
