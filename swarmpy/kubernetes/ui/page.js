// Shows tables of objects as the API gives them, and follows them. What is looked at stands in the
// address, so that it can be returned to: #pods, #pods/shop/web-0.

const root = new URL("..", document.baseURI);
const TABLE = { Accept: "application/json;as=Table;v=v1;g=meta.k8s.io" };
const WORDS = {
  good: /^(Running|Ready|Active|Complete|Completed|Bound|Available|Normal)$/,
  bad: /(Error|BackOff|Failed|NotReady|Evicted|Warning|OOM|Invalid|Unknown)/,
  wait: /(Pending|Creating|Init|Terminating|SchedulingDisabled|Suspended)/,
};
const part = (id) => document.getElementById(id);

let kinds = [];
let following = new AbortController();
let reading = new AbortController();

function element(name, text, attributes = {}) {
  const made = document.createElement(name);
  made.textContent = text;
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  return made;
}

async function ask(path, options) {
  const answer = await fetch(new URL(path, root), options);
  if (!answer.ok) throw new Error((await answer.json()).message);
  return answer;
}

function place() {
  const [plural, namespace, name] = location.hash.slice(1).split("/").map(decodeURIComponent);
  return { kind: kinds.find((kind) => kind.plural === plural) || kinds[0], namespace, name };
}

function pathOf(kind, namespace, name) {
  const within = kind.namespaced && namespace ? `namespaces/${encodeURIComponent(namespace)}/` : "";
  return `${kind.root}/${within}${kind.plural}${name ? `/${encodeURIComponent(name)}` : ""}`;
}

// --- the table

async function showTable() {
  following.abort();
  following = new AbortController();
  const { signal } = following;
  const { kind } = place();
  for (const link of part("kinds").children) {
    if (link.hash === `#${kind.plural}`) link.setAttribute("aria-current", "true");
    else link.removeAttribute("aria-current");
  }
  part("title").textContent = kind.title;
  const path = pathOf(kind, part("namespace").value);
  while (!signal.aborted) {
    try {
      const { metadata, rows } = await readTable(kind, path, signal);
      part("state").textContent = "";
      const query = `?watch=true&timeoutSeconds=300&resourceVersion=${metadata.resourceVersion}`;
      const changes = (await ask(path + query, { signal })).body.getReader();
      await changes.read(); // whatever it is: the table is read anew
      await changes.cancel();
      await pause(300 + rows.length); // changes come in crowds, and long tables take their time
    } catch (error) {
      if (signal.aborted) return;
      part("state").textContent = `no answer: ${error.message}`;
      await pause(2000);
    }
  }
}

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function readTable(kind, path, signal) {
  const table = await (await ask(path, { headers: TABLE, signal })).json();
  const columns = table.columnDefinitions;
  const isEverywhere = kind.namespaced && !part("namespace").value;
  const headers = columns.map((one) => element("th", one.name, { scope: "col", ...wide(one) }));
  if (isEverywhere) headers.unshift(element("th", "NAMESPACE", { scope: "col" }));
  const line = element("tr", "");
  line.append(...headers);
  part("columns").replaceChildren(line);
  part("rows").replaceChildren(
    ...table.rows.map(({ cells, object: { metadata } }) => {
      const row = element("tr", "");
      if (isEverywhere) row.append(element("td", metadata.namespace));
      cells.forEach((cell, at) => row.append(cellOf(kind, metadata, columns[at], cell)));
      return row;
    }),
  );
  find();
  return table;
}

const wide = (column) => (column.priority ? { class: "wide" } : {});

function cellOf(kind, metadata, column, text) {
  const cell = element("td", column.format === "name" ? "" : text, wide(column));
  if (column.format === "name") {
    const open = element("button", text);
    open.onclick = () => {
      const way = [kind.plural, metadata.namespace || "", metadata.name];
      location.hash = way.map(encodeURIComponent).join("/");
    };
    cell.append(open);
  } else if (/STATUS|TYPE|PHASE/.test(column.name)) {
    const mood = Object.keys(WORDS).find((one) => WORDS[one].test(text));
    if (mood) cell.classList.add(mood);
  }
  return cell;
}

function find() {
  const wanted = part("filter").value.toLowerCase();
  let shown = 0;
  for (const row of part("rows").children) {
    row.hidden = !row.textContent.toLowerCase().includes(wanted);
    shown += !row.hidden;
  }
  part("nothing").hidden = shown > 0;
}

// --- one object

async function showDetails() {
  reading.abort();
  const { kind, namespace, name } = place();
  part("details").hidden = !name;
  if (!name) return;
  const path = pathOf(kind, namespace, name);
  part("name").textContent = name;
  const tabs = { Object: () => showObject(path), Events: () => showEvents(namespace, name) };
  if (kind.plural === "pods") {
    const pod = await (await ask(path)).json();
    for (const one of pod.spec.containers) {
      tabs[`Log of ${one.name}`] = () => follow(`${path}/log?follow=true&tailLines=1000&container=${one.name}`);
    }
  }
  const buttons = Object.entries(tabs).map(([title, show]) => {
    const button = element("button", title, { role: "tab" });
    button.onclick = () => {
      for (const one of part("tabs").children) one.setAttribute("aria-selected", one === button);
      reading.abort();
      reading = new AbortController();
      show().catch((error) => {
        if (error.name !== "AbortError") part("text").textContent = error.message;
      });
    };
    return button;
  });
  part("tabs").replaceChildren(...buttons);
  buttons.at(kind.plural === "pods" ? -1 : 0).click();
}

async function showObject(path) {
  const one = await (await ask(path, { signal: reading.signal })).json();
  const notes = one.metadata.annotations;
  delete notes["kubectl.kubernetes.io/last-applied-configuration"]; // which is all of it once more
  if (!Object.keys(notes).length) delete one.metadata.annotations;
  part("text").textContent = asYaml(one).trimStart();
  const message = one.status?.message || "";
  part("message").hidden = !message;
  part("message").textContent = message;
}

async function showEvents(namespace, name) {
  const path = `api/v1/${namespace ? `namespaces/${namespace}/` : ""}events?fieldSelector=involvedObject.name=${name}`;
  const { items } = await (await ask(path, { signal: reading.signal })).json();
  const lines = items.map((one) => `${one.lastTimestamp}  ${one.reason}: ${one.message}`);
  part("text").textContent = lines.join("\n") || "Nothing happened to it lately.";
}

async function follow(path) {
  const text = part("text");
  text.textContent = "";
  const answer = await ask(path, { signal: reading.signal });
  const pieces = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let piece = await pieces.read(); !piece.done; piece = await pieces.read()) {
    const isAtEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 5;
    text.append(piece.value);
    if (isAtEnd) text.scrollTop = text.scrollHeight;
  }
}

function asYaml(value, indent = "") {
  if (value === null || typeof value !== "object") return ` ${plain(value)}`;
  if (Object.keys(value).length === 0) return Array.isArray(value) ? " []" : " {}";
  if (Array.isArray(value)) {
    return value.map((one) => `\n${indent}-${asYaml(one, `${indent}  `).replace(/^\n\s*/, " ")}`).join("");
  }
  return Object.entries(value)
    .map(([key, one]) => `\n${indent}${key}:${asYaml(one, Array.isArray(one) ? indent : `${indent}  `)}`)
    .join("");
}

function plain(value) {
  const isClear = typeof value !== "string" || /^(?!(true|false|null|yes|no|on|off)$)[a-z/]([\w ./@-]|:(?=\S))*$/i.test(value);
  return isClear ? String(value) : JSON.stringify(value);
}

// --- the whole

async function begin() {
  kinds = await (await ask("ui/kinds")).json();
  part("kinds").append(...kinds.map((kind) => element("a", kind.title, { href: `#${kind.plural}` })));
  const { items } = await (await ask("api/v1/namespaces")).json();
  part("namespace").append(...items.map((one) => element("option", one.metadata.name)));
  part("namespace").onchange = showTable;
  part("filter").oninput = find;
  part("close").onclick = () => (location.hash = place().kind.plural);
  let shown = "";
  window.onhashchange = () => {
    const { kind } = place();
    if (kind.plural !== shown) showTable();
    shown = kind.plural;
    showDetails();
  };
  window.onhashchange();
}

begin().catch((error) => (part("state").textContent = `no answer: ${error.message}`));
