// The login page and the logout button of the dashboard that the managers serve.
import { LogOut } from "lucide";
import { useEffect, useState } from "preact/hooks";
import { ErrorNotice, Icon } from "../components/basics";
import { toast } from "../components/Toasts";
import { type ApiError, connect, connection, post, requireLogin, setCsrfToken } from "../live";
import { useQuery, useRoute } from "../router";

const NOT_A_TOKEN: ApiError = {
  kind: "InvalidInput",
  message: "this is a certificate file, not a token",
  remedy: "Set SWARMPY_IDENTITY to the file, and run: swarmpy dashboard login",
};

const ATTEMPT_KEY = "sign-in";
const NOT_STARTED: ApiError = {
  kind: "PermissionDenied",
  message: "this sign-in was not started in this browser",
  remedy: "log in again",
};

export function Login() {
  const { path } = useRoute();
  const [code, setCode] = useQuery("code");
  const [response, setResponse] = useQuery("response");
  const [provider, setProvider] = useState("");
  const [token, setToken] = useState("");
  const [error, setError] = useState<ApiError>();
  const [busy, setBusy] = useState(false);

  async function logIn(credential: Record<string, string>, endpoint = "auth/login") {
    setBusy(true);
    const { data, error } = await post<{ csrf_token: string }>(endpoint, credential);
    setBusy(false);
    setError(error);
    if (!data) return;
    setCsrfToken(data.csrf_token);
    connection.set({ state: "connecting" });
    connect();
    if (path[0] === "login") location.replace("#/");
  }

  async function goToProvider() {
    setBusy(true);
    const { data, error } = await post<{ url: string; attempt: string }>("auth/sso/begin");
    setBusy(false);
    setError(error);
    if (!data) return;
    localStorage.setItem(ATTEMPT_KEY, data.attempt);
    location.assign(data.url);
  }

  useEffect(() => {
    post<{ provider: string }>("auth/methods").then(({ data }) =>
      setProvider(data?.provider ?? ""),
    );
  }, []);

  useEffect(() => {
    if (!response) return;
    setResponse("");
    const attempt = localStorage.getItem(ATTEMPT_KEY);
    localStorage.removeItem(ATTEMPT_KEY);
    if (attempt) logIn({ attempt, response }, "auth/sso/finish");
    else setError(NOT_STARTED);
  }, [response]);

  useEffect(() => {
    document.title = "Log in · SwarmPy";
    if (!code) return;
    setCode(""); // removes it from the address bar and the history
    logIn({ code });
  }, [code]);

  return (
    <main class="login">
      <form
        class="card column"
        onSubmit={(event) => {
          event.preventDefault();
          if (token.includes("-----BEGIN"))
            setError(NOT_A_TOKEN); // keeps the key in the browser
          else if (!busy) logIn({ token });
        }}
      >
        <img src="icon.svg" alt="" width="44" height="44" />
        <h1>Log in to SwarmPy</h1>
        {error && <ErrorNotice error={error} />}
        {provider && (
          <button
            type="button"
            class="primary provider"
            aria-busy={busy}
            onClick={() => busy || goToProvider()}
          >
            Continue with {provider}
          </button>
        )}
        <label class="field">
          Account token
          <input
            type="password"
            autocomplete="off"
            required
            value={token}
            onInput={(event) => setToken(event.currentTarget.value)}
          />
        </label>
        <button type="submit" class={provider ? "" : "primary"} aria-busy={busy}>
          Log in
        </button>
        <dl class="help">
          <dt>Create a token for an account:</dt>
          <dd>
            <code>swarmpy dashboard token NAMESPACE:NAME</code>
          </dd>
          <dt>Or get a link that logs you in once:</dt>
          <dd>
            <code>swarmpy dashboard login</code>
          </dd>
        </dl>
      </form>
    </main>
  );
}

export function Logout() {
  async function logOut() {
    const { error } = await post("auth/logout");
    if (error) return toast(`You are still logged in: ${error.message}`, "bad");
    setCsrfToken("");
    requireLogin();
  }
  return (
    <button type="button" class="ghost" aria-label="Log out" title="Log out" onClick={logOut}>
      <Icon of={LogOut} />
    </button>
  );
}
