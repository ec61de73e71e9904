// Runs npm's oidc-provider on loopback and prints its issuer URL. It stops when stdin is closed.
// PUT /test sets who signs in and which fault the provider has; see __init__.py.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";

const [installed, pemFile] = process.argv.slice(2);
const require = createRequire(`${installed}/`);
const { default: Provider } = await import(require.resolve("oidc-provider"));
const { SignJWT, UnsecuredJWT, decodeJwt } = require("jose");

function newKey(kid = randomUUID()) {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  return { kid, privateKey };
}

const keys = { first: newKey() };
const held = [];
let configured, state, handle, provider;

/** Signs the claims of a real token again, with changes or with another key. */
function altered(token) {
  const claims = { ...decodeJwt(token), ...state.token_claims };
  const signer = state.token_key ?? state.key;
  if (signer === "none") return new UnsecuredJWT(claims).encode();
  if (signer === "client secret") {
    const header = { alg: "HS256", kid: keys[state.key].kid };
    return new SignJWT(claims).setProtectedHeader(header).sign(Buffer.from(state.client_secret));
  }
  keys[signer] ??= newKey(keys[state.key].kid);
  const { kid, privateKey } = keys[signer];
  return new SignJWT(claims).setProtectedHeader({ alg: "RS256", kid }).sign(privateKey);
}

function configure() {
  const wanted = JSON.stringify([state.key, state.client_secret, state.claims_in_token, state.redirect_uris]);
  if (wanted === configured) return;
  configured = wanted;
  keys[state.key] ??= newKey();
  const { kid, privateKey } = keys[state.key];
  const client = { redirect_uris: state.redirect_uris };
  provider = new Provider(issuer, {
    clients: [
      { ...client, client_id: "swarm", client_secret: state.client_secret },
      { ...client, client_id: "public", token_endpoint_auth_method: "none" },
    ],
    jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), kid }] },
    cookies: { keys: ["test"] },
    claims: { email: ["email", "email_verified"], profile: ["nickname"], groups: ["groups"] },
    conformIdTokenClaims: !state.claims_in_token,
    features: { devInteractions: { enabled: false } },
    pkce: { required: () => true },
    ttl: { AccessToken: 600, Grant: 600, IdToken: 120, Interaction: 600, Session: 600 },
    findAccount: (_ctx, accountId) => ({ accountId, claims: () => state.person }),
  });
  provider.use(async (ctx, next) => {
    await next();
    if (ctx.body?.id_token && (state.token_claims || state.token_key))
      ctx.body.id_token = await altered(ctx.body.id_token);
  });
  handle = provider.callback();
}

/** Stands in for the pages at which a person enters a password and consents. */
async function interact(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  if (!state.person) return provider.interactionFinished(request, response, { error: "access_denied" });
  const accountId = state.person.sub;
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  await provider.interactionFinished(request, response, result);
}

async function serve(request, response) {
  if (request.url === "/test") {
    state = await json(request);
    for (const socket of held.splice(0)) socket.destroy();
    configure();
    response.end();
  } else if (state.outage === "reset") request.socket.destroy();
  else if (state.outage === "error") response.writeHead(503).end();
  else if (state.outage === "page") response.end("<html>Maintenance</html>");
  else if (state.outage === "flood") response.end(" ".repeat(2 << 20));
  else if (state.outage === "hang") held.push(request.socket);
  else if (request.url.startsWith("/interaction/")) await interact(request, response);
  else handle(request, response);
}

const pem = pemFile && readFileSync(pemFile);
const server = pem ? https.createServer({ key: pem, cert: pem }, serve) : http.createServer(serve);
await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
const issuer = `${pem ? "https" : "http"}://127.0.0.1:${server.address().port}`;
console.log(issuer);
process.stdin.on("end", () => process.exit()).resume();
