// The connection to the server: live views over one WebSocket, and actions as POST requests.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Store, useStore } from "./store";

export type Params = Record<string, unknown>;
export interface ApiError {
  kind: string;
  message: string;
  remedy: string;
  /** Set if the change was refused for a risk: the parameter that accepts it. */
  accept?: string;
}
export interface Live<T> {
  data?: T;
  error?: ApiError;
}
export interface Message<T> extends Live<T> {
  /** The stream has ended. */
  end?: boolean;
  /** The stream starts again from its beginning, after a reconnection. */
  restart?: boolean;
}
export interface Connection {
  state: "connecting" | "open" | "lost" | "unauthenticated";
  user?: string;
  can_log_out?: boolean;
  read_only?: boolean;
  /** Why the server cannot read from the managers. */
  error?: ApiError | null;
}
interface Subscription {
  view: string;
  params: Params;
  receive: (message: Message<never>) => void;
}

const CLOSE_UNAUTHENTICATED = 4401;
/** The server sends a heartbeat every 2 s. */
const SILENCE_MAX_MS = 10_000;
const RETRY_MAX_MS = 3000;

export const connection = new Store<Connection>({ state: "connecting" });
const subscriptions = new Map<number, Subscription>();
let socket: WebSocket | undefined;
let timer: number | undefined;
let attempt = 0;
let failures = 0;
let lastId = 0;
let clockOffsetMs = 0;

/** The server's time, which may differ from the browser's. */
export const nowMs = () => Date.now() + clockOffsetMs;

/** The session's second secret. Unlike its cookie, no other port of this host can obtain it. */
const csrfToken = () => localStorage.getItem("csrf") ?? "";
export const setCsrfToken = (token: string) => localStorage.setItem("csrf", token);

/** Whether the views have stopped updating. */
export function useIsStale(): boolean {
  const { state, error } = useStore(connection);
  return state === "lost" || Boolean(error);
}

export function socketUrl(path: string): string {
  const url = new URL(path, location.href);
  url.protocol = url.protocol.replace("http", "ws");
  if (csrfToken()) url.searchParams.set("csrf", csrfToken());
  return url.href;
}

/** Behind `kubectl proxy`, the server cannot check the Origin header and requires this token. */
async function originToken(): Promise<string> {
  try {
    const signal = AbortSignal.timeout(SILENCE_MAX_MS);
    return (await (await fetch("api/origin-token", { signal })).json()).token ?? "";
  } catch {
    return ""; // The WebSocket then fails too, and is retried.
  }
}

/** Opens the WebSocket, or replaces it. Call it again after a login. */
export async function connect() {
  disconnect();
  timer = setTimeout(retry, SILENCE_MAX_MS);
  const started = attempt;
  const token = await originToken();
  if (started !== attempt) return;
  socket = new WebSocket(socketUrl(token ? `api/live?origin_token=${token}` : "api/live"));
  socket.onopen = () => {
    for (const [id, { view, params, receive }] of subscriptions) {
      receive({ restart: true });
      send({ id, view, params });
    }
  };
  socket.onmessage = (event) => {
    clearTimeout(timer);
    timer = setTimeout(retry, SILENCE_MAX_MS);
    const { id, status, ...message } = JSON.parse(event.data);
    if (!status) return subscriptions.get(id)?.receive(message);
    const { now_ms, ...rest } = status;
    const next = { state: "open", ...rest };
    failures = 0;
    clockOffsetMs = now_ms - Date.now();
    if (JSON.stringify(next) !== JSON.stringify(connection.value)) connection.set(next);
  };
  socket.onclose = (event) => (event.code === CLOSE_UNAUTHENTICATED ? requireLogin() : retry());
}

function disconnect() {
  attempt++;
  clearTimeout(timer);
  if (!socket) return;
  socket.onopen = socket.onmessage = socket.onclose = null;
  socket.close();
  socket = undefined;
}

function retry() {
  disconnect();
  connection.set({ ...connection.value, state: "lost" });
  timer = setTimeout(connect, Math.min(RETRY_MAX_MS, 250 * 2 ** failures++));
}

export function requireLogin() {
  disconnect();
  connection.set({ state: "unauthenticated" });
}

function send(message: object) {
  if (socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify(message));
}

/** Calls `receive` with every message of a view or stream. A `view` of null subscribes to none. */
export function useStream<T>(
  view: string | null,
  params: Params,
  receive: (message: Message<T>) => void,
) {
  const latest = useRef(receive);
  latest.current = receive;
  const encoded = JSON.stringify(params);
  useLayoutEffect(() => {
    if (view === null) return;
    const id = ++lastId;
    const params = JSON.parse(encoded);
    subscriptions.set(id, { view, params, receive: (message) => latest.current(message) });
    send({ id, view, params });
    return () => {
      subscriptions.delete(id);
      send({ id });
    };
  }, [view, encoded]);
}

/** Returns the current model of a view. After `params` change, the old one stays until replaced. */
export function useView<T>(view: string | null, params: Params = {}): Live<T> {
  const [state, setState] = useState<Live<T> & { view?: string | null }>({});
  useStream<T>(view, params, (message) => {
    if (!message.restart) setState({ ...message, view });
  });
  return state.view === view ? state : {};
}

/** Returns a stream's first model for these `params`. A reconnection does not replace it. */
export function useFirstMessage<T>(view: string | null, params: Params): Live<T> {
  const key = JSON.stringify([view, params]);
  const [state, setState] = useState<Live<T> & { key?: string }>({});
  const current: Live<T> = state.key === key ? state : {};
  useStream<T>(current.data ? null : view, params, (message) => {
    if (message.data || message.error) setState({ ...message, key });
  });
  return current;
}

/** Sends a JSON request. Failures are returned, never thrown. */
export async function post<T>(path: string, body: Params = {}): Promise<Live<T>> {
  try {
    const response = await fetch(path, {
      method: "POST",
      headers: { "Content-Type": "application/json", "X-CSRF-Token": csrfToken() },
      body: JSON.stringify(body),
    });
    if (response.status === 401) requireLogin();
    const result = await response.json();
    if (response.ok) return { data: result };
    if (result.error?.message) return { error: result.error };
  } catch {
    // Reported below.
  }
  const remedy = "the change may have been applied; check before you try again";
  return { error: { kind: "OutcomeUnknown", message: "the server did not respond", remedy } };
}
