export function Login() {
  return (
    <main>
      <h1>Log in</h1>
    </main>
  );
}

export function Logout() {
  return null;
}
