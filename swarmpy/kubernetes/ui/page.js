// Shows the API's object tables and keeps them up to date. The current view is stored in the URL
// fragment, so that it can be bookmarked: #pods, #pods/shop/web-0.

const root = new URL("..", document.baseURI);
const TABLE = { Accept: "application/json;as=Table;v=v1;g=meta.k8s.io" };
const STATUS_CLASSES = {
  good: /^(Running|Ready|Active|Complete|Completed|Bound|Available|Normal)$/,
  bad: /(Error|BackOff|Failed|NotReady|Evicted|Warning|OOM|Invalid|Unknown)/,
  wait: /(Pending|Creating|Init|Terminating|SchedulingDisabled|Suspended)/,
};
const byId = (id) => document.getElementById(id);

let kinds = [];
let tableController = new AbortController();
let detailsController = new AbortController();

function element(name, text, attributes = {}) {
  const node = document.createElement(name);
  node.textContent = text;
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  return node;
}

async function request(path, options) {
  const response = await fetch(new URL(path, root), options);
  if (!response.ok) throw new Error((await response.json()).message);
  return response;
}

function currentView() {
  const [plural, namespace, name] = location.hash.slice(1).split("/").map(decodeURIComponent);
  return { kind: kinds.find((kind) => kind.plural === plural) || kinds[0], namespace, name };
}

function pathOf(kind, namespace, name) {
  const prefix = kind.namespaced && namespace ? `namespaces/${encodeURIComponent(namespace)}/` : "";
  return `${kind.root}/${prefix}${kind.plural}${name ? `/${encodeURIComponent(name)}` : ""}`;
}

// --- the table

async function showTable() {
  tableController.abort();
  tableController = new AbortController();
  const { signal } = tableController;
  const { kind } = currentView();
  for (const link of byId("kinds").children) {
    if (link.hash === `#${kind.plural}`) link.setAttribute("aria-current", "true");
    else link.removeAttribute("aria-current");
  }
  byId("title").textContent = kind.title;
  const path = pathOf(kind, byId("namespace").value);
  while (!signal.aborted) {
    try {
      const { metadata, rows } = await readTable(kind, path, signal);
      byId("state").textContent = "";
      const query = `?watch=true&timeoutSeconds=300&resourceVersion=${metadata.resourceVersion}`;
      const changes = (await request(path + query, { signal })).body.getReader();
      await changes.read(); // any event causes the table to be reloaded
      await changes.cancel();
      await sleep(300 + rows.length); // batch bursts of changes; wait longer for large tables
    } catch (error) {
      if (signal.aborted) return;
      byId("state").textContent = `request failed: ${error.message}`;
      await sleep(2000);
    }
  }
}

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function readTable(kind, path, signal) {
  const table = await (await request(path, { headers: TABLE, signal })).json();
  const columns = table.columnDefinitions;
  const allNamespaces = kind.namespaced && !byId("namespace").value;
  const headers = columns.map((column) => element("th", column.name, { scope: "col", ...wide(column) }));
  if (allNamespaces) headers.unshift(element("th", "NAMESPACE", { scope: "col" }));
  const line = element("tr", "");
  line.append(...headers);
  byId("columns").replaceChildren(line);
  byId("rows").replaceChildren(
    ...table.rows.map(({ cells, object: { metadata } }) => {
      const row = element("tr", "");
      if (allNamespaces) row.append(element("td", metadata.namespace));
      cells.forEach((cell, index) => row.append(cellOf(kind, metadata, columns[index], cell)));
      return row;
    }),
  );
  applyFilter();
  return table;
}

const wide = (column) => (column.priority ? { class: "wide" } : {});

function cellOf(kind, metadata, column, text) {
  const cell = element("td", column.format === "name" ? "" : text, wide(column));
  if (column.format === "name") {
    const open = element("button", text);
    open.onclick = () => {
      const segments = [kind.plural, metadata.namespace || "", metadata.name];
      location.hash = segments.map(encodeURIComponent).join("/");
    };
    cell.append(open);
  } else if (/STATUS|TYPE|PHASE/.test(column.name)) {
    const statusClass = Object.keys(STATUS_CLASSES).find((name) => STATUS_CLASSES[name].test(text));
    if (statusClass) cell.classList.add(statusClass);
  }
  return cell;
}

function applyFilter() {
  const query = byId("filter").value.toLowerCase();
  let shown = 0;
  for (const row of byId("rows").children) {
    row.hidden = !row.textContent.toLowerCase().includes(query);
    shown += !row.hidden;
  }
  byId("empty").hidden = shown > 0;
}

// --- object details

async function showDetails() {
  detailsController.abort();
  const { kind, namespace, name } = currentView();
  byId("details").hidden = !name;
  if (!name) return;
  const path = pathOf(kind, namespace, name);
  byId("name").textContent = name;
  const tabs = { Object: () => showObject(path), Events: () => showEvents(namespace, name) };
  if (kind.plural === "pods") {
    const pod = await (await request(path)).json();
    for (const container of pod.spec.containers) {
      tabs[`Logs: ${container.name}`] = () => followLog(`${path}/log?follow=true&tailLines=1000&container=${container.name}`);
    }
  }
  const buttons = Object.entries(tabs).map(([title, show]) => {
    const button = element("button", title, { role: "tab" });
    button.onclick = () => {
      for (const tab of byId("tabs").children) tab.setAttribute("aria-selected", tab === button);
      detailsController.abort();
      detailsController = new AbortController();
      show().catch((error) => {
        if (error.name !== "AbortError") byId("text").textContent = error.message;
      });
    };
    return button;
  });
  byId("tabs").replaceChildren(...buttons);
  buttons.at(kind.plural === "pods" ? -1 : 0).click();
}

async function showObject(path) {
  const object = await (await request(path, { signal: detailsController.signal })).json();
  const annotations = object.metadata.annotations ?? {};
  delete object.metadata.managedFields;
  delete annotations["kubectl.kubernetes.io/last-applied-configuration"]; // duplicates the object
  if (!Object.keys(annotations).length) delete object.metadata.annotations;
  byId("text").textContent = asYaml(object).trimStart();
  const message = object.status?.message || "";
  byId("message").hidden = !message;
  byId("message").textContent = message;
}

async function showEvents(namespace, name) {
  const path = `api/v1/${namespace ? `namespaces/${namespace}/` : ""}events?fieldSelector=involvedObject.name=${name}`;
  const { items } = await (await request(path, { signal: detailsController.signal })).json();
  const lines = items.map((event) => `${event.lastTimestamp}  ${event.reason}: ${event.message}`);
  byId("text").textContent = lines.join("\n") || "No recent events.";
}

async function followLog(path) {
  const text = byId("text");
  text.textContent = "";
  const response = await request(path, { signal: detailsController.signal });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const isAtEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 5;
    text.append(chunk.value);
    if (isAtEnd) text.scrollTop = text.scrollHeight;
  }
}

function asYaml(value, indent = "") {
  if (value === null || typeof value !== "object") return ` ${yamlScalar(value)}`;
  if (Object.keys(value).length === 0) return Array.isArray(value) ? " []" : " {}";
  if (Array.isArray(value)) {
    return value.map((item) => `\n${indent}-${asYaml(item, `${indent}  `).replace(/^\n\s*/, " ")}`).join("");
  }
  return Object.entries(value)
    .map(([key, item]) => `\n${indent}${key}:${asYaml(item, Array.isArray(item) ? indent : `${indent}  `)}`)
    .join("");
}

function yamlScalar(value) {
  const isPlain = typeof value !== "string" || /^(?!(true|false|null|yes|no|on|off)$)[a-z/]([\w ./@-]|:(?=\S))*$/i.test(value);
  return isPlain ? String(value) : JSON.stringify(value);
}

// --- startup

async function main() {
  kinds = await (await request("ui/kinds")).json();
  byId("kinds").append(...kinds.map((kind) => element("a", kind.title, { href: `#${kind.plural}` })));
  const { items } = await (await request("api/v1/namespaces")).json();
  byId("namespace").append(...items.map((item) => element("option", item.metadata.name)));
  byId("namespace").onchange = showTable;
  byId("filter").oninput = applyFilter;
  byId("close").onclick = () => (location.hash = currentView().kind.plural);
  let shown = "";
  window.onhashchange = () => {
    const { kind } = currentView();
    if (kind.plural !== shown) showTable();
    shown = kind.plural;
    showDetails();
  };
  window.onhashchange();
}

main().catch((error) => (byId("state").textContent = `request failed: ${error.message}`));
