// Renders the updates from the WebSocket. Rows are stored by kind and key. Each section is redrawn when one of
// its kinds has changed, at most once per frame. User-supplied strings are always inserted as text.

import { find, make, setAttribute, setText } from "./elements.js";
import { LongTable } from "./long_table.js";

const EVENTS_SHOWN = 50;
const RECONNECT_DELAY_MS = 1000;
const AGE_REFRESH_INTERVAL_MS = 10_000;
const GOOD_PODS = ["Running", "Succeeded"];
const BUSY_PODS = ["Pending", "Terminating"];

const shown = { pod: "", way: [], node: "", nodes: "", pods: "" }; // the last two are the filter texts
const podsOf = new Map(); // total and running Pods, by node
const nodes = new LongTable(find("nodes"), {
  compare: (one, node, other, otherNode) => (node.place < otherNode.place ? -1 : 1),
  isWanted: (name, node) => `${name} ${stateOf(name, node)}`.toLowerCase().includes(shown.nodes),
  cells: (name, node) => [stateOf(name, node), `${podsOf.get(name)?.all ?? 0} of ${node.room}`, podsOf.get(name)?.running ?? 0],
  tone: (_, node) => (node.ready ? "" : "bad"),
  isChosen: (name) => name === shown.node,
  choose: chooseNode,
});
const pods = new LongTable(find("pods"), {
  compare: (one, pod, other, otherPod) => otherPod.made - pod.made || (one < other ? -1 : 1),
  isWanted: (name, pod) =>
    (!shown.node || pod.node === shown.node) && (!shown.pods || `${name} ${pod.node} ${pod.status}`.toLowerCase().includes(shown.pods)),
  cells: (_, pod) => [pod.status, `${pod.ready}/${pod.containers}`, pod.restarts, ageOf(pod.made), pod.node],
  tone: (_, pod) => (GOOD_PODS.includes(pod.status) ? "" : BUSY_PODS.includes(pod.status) ? "busy" : "bad"),
  isChosen: (name) => name === shown.pod,
  choose: choosePod,
});
const rows = { cluster: new Map(), actor: new Map(), cable: new Map(), node: nodes, pod: pods, traffic: new Map(), event: new Map() };
const kept = { // conversions applied to incoming rows
  node: (name, node) => ({ ...node, place: name.replace(/\d+/g, (digits) => digits.padStart(9, "0")) }), // w2 before w10
  pod: (_, [node, status, ready, containers, restarts, made]) => ({ node, status, ready, containers, restarts, made }),
};
const stale = new Set();
let socket;
let isPressed = false;

function line(...cells) {
  const row = make("tr");
  for (const cell of cells) row.append(cell instanceof Node ? wrapped(cell) : make("td", cell, numeric(cell)));
  return row;
}

const numeric = (cell) => (typeof cell === "number" ? { class: "number" } : {});

function wrapped(element) {
  const cell = make("td");
  cell.append(element);
  return cell;
}

// The WebSocket connection

function connect() {
  socket = new WebSocket(`ws://${location.host}/live${location.search}`);
  socket.onmessage = (message) => handleMessage(JSON.parse(message.data));
  socket.onclose = () => {
    find("summary").textContent = "Lost the connection to `kubus ui`; reconnecting.";
    setTimeout(connect, RECONNECT_DELAY_MS);
  };
}

function sendAction(what, name) {
  socket.send(JSON.stringify({ do: what, of: name }));
}

function handleMessage(message) {
  if (message.answer) return handleActionResult(message.answer);
  if (message.whole) podsOf.clear();
  for (const [kind, known] of Object.entries(rows)) {
    if (message.whole) known.clear();
    for (const [key, row] of Object.entries(message.rows[kind] ?? {})) put(kind, key, row);
    if (message.whole || message.rows[kind]) markStale(kind);
  }
  if (shown.pod && message.rows.pod && shown.pod in message.rows.pod) sendAction("way", shown.pod);
}

function put(kind, key, row) {
  if (kind === "pod") count(pods.get(key), -1);
  if (row === null) rows[kind].delete(key);
  else rows[kind].set(key, kept[kind]?.(key, row) ?? row);
  if (kind === "pod") count(pods.get(key), 1);
}

function count(pod, more) {
  if (!pod) return;
  const counts = podsOf.get(pod.node) ?? { all: 0, running: 0 };
  counts.all += more;
  if (pod.status === "Running") counts.running += more;
  podsOf.set(pod.node, counts);
}

function handleActionResult(answer) {
  if (answer.way && answer.of === shown.pod) {
    shown.way = answer.way;
    markStale("way");
  } else {
    find("said").textContent = answer.said ?? answer.fault ?? "";
  }
}

function markStale(kind) {
  if (!stale.size) requestAnimationFrame(draw);
  stale.add(kind);
}

function draw() {
  if (isPressed) return requestAnimationFrame(draw); // redrawing a pressed button would lose the click
  const changed = new Set(stale);
  stale.clear();
  const any = (...kinds) => kinds.some((kind) => changed.has(kind));
  if (any("actor")) drawActors();
  if (any("actor", "cable")) drawPartitionButtons();
  if (any("actor", "traffic")) drawTraffic();
  if (any("event")) drawEvents();
  if (any("cable")) nodes.reconsider(); // the filter may match "disconnected"
  if (any("cable", "node", "pod")) drawNodes();
  if (any("node", "pod")) drawPods();
  if (any("way")) drawPodLifecycle();
  if (any("cluster", "actor", "node", "pod")) drawSummary();
}

// Parts of the page

function drawSummary() {
  const fault = rows.cluster.get("")?.fault;
  const away = [...rows.actor.values()].filter((actor) => actor.health !== "serving").length;
  const state = away ? `${away} of ${rows.actor.size} actors not serving` : `all ${rows.actor.size} actors serving`;
  find("summary").textContent = fault || `${state}, ${pluralize(nodes.size, "node")}, ${pluralize(pods.size, "pod")}`;
}

const tone = (health) => (health === "serving" ? "good" : ["failed", "unhealthy", "backoff"].includes(health) ? "bad" : "busy");
const MASTER_ROLES = ["apiserver", "state", "scheduler", "controller-manager"];
const ROLES = [...MASTER_ROLES, "kubelet", "containerd", "proxy", "dns"]; // in the order in which they are shown
const cards = new Map();

function drawActors() {
  const nodes = Map.groupBy(rows.actor.entries(), ([, actor]) => actor.node);
  const isMaster = (actors) => actors.some(([, actor]) => MASTER_ROLES.includes(actor.role));
  for (const [name, card] of cards) if (!rows.actor.has(name)) drop(name, card);
  for (const [node, actors] of [...nodes].sort()) {
    const place = find(`node-${node}`) ?? addNode(node, isMaster(actors) ? "masters" : "workers");
    const order = ([, actor]) => (ROLES.indexOf(actor.role) + 1 || ROLES.length + 1);
    for (const [name, actor] of actors.sort((one, other) => order(one) - order(other))) drawActor(place, name, actor);
  }
}

function addNode(node, column) {
  const box = make("div", undefined, { class: "node" });
  const actors = make("div", undefined, { class: "actors", id: `node-${node}` });
  const head = make("div", undefined, { class: "head", id: `head-${node}` });
  head.append(make("h4", node));
  box.append(head, actors);
  find(column).append(box);
  return actors;
}

function drop(name, card) {
  const actors = card.box.parentElement;
  card.box.remove();
  cards.delete(name);
  if (!actors.children.length) actors.parentElement.remove();
}

function drawActor(place, name, actor) {
  const card = cards.get(name) ?? addActor(place, name);
  card.box.className = `actor ${tone(actor.health)}`;
  card.health.textContent = actor.health + (actor.leader ? ", leader" : "");
  const restarts = actor.restarts ? `${pluralize(actor.restarts, "restart")}, ` : "";
  card.facts.textContent = card.facts.title = actor.reason || `${actor.memory_mb} MB, ${restarts}pid ${actor.pid}`;
}

function addActor(place, name) {
  const box = make("div");
  const health = make("span", "", { class: "health" });
  const facts = make("div", "", { class: "facts" });
  box.append(make("strong", name), health, facts);
  for (const [label, what] of [["Kill", "kill"], ["Pause", "hang"], ["Restart", "restart"]]) {
    const button = make("button", label, { type: "button", "aria-label": `${label} ${name}` });
    button.addEventListener("click", () => sendAction(what, name));
    box.append(button);
  }
  place.append(box);
  const card = { box, health, facts };
  cards.set(name, card);
  return card;
}

function drawPartitionButtons() {
  for (const [node, cable] of rows.cable) {
    const head = find(`head-${node}`);
    const button = head && (head.querySelector("button") ?? addPartitionButton(head, node));
    if (!button) continue; // its actors have not been reported yet
    button.textContent = cable.cut ? "Reconnect" : "Disconnect";
    button.setAttribute("aria-label", `${button.textContent} ${node}`);
    head.parentElement.classList.toggle("cut", cable.cut);
  }
}

function addPartitionButton(head, node) {
  const button = make("button", "", { type: "button" });
  button.addEventListener("click", () => sendAction(rows.cable.get(node)?.cut ? "join" : "cut", node));
  head.append(button);
  return button;
}

function drawTraffic() {
  const pairs = [...rows.traffic].flatMap(([to, peers]) => Object.entries(peers).map(([from, row]) => ({ from, to, ...row })));
  pairs.sort((one, other) => other.rate - one.rate);
  find("messages").replaceChildren(...pairs.map((pair) => line(pair.from, pair.to, pair.rate, pair.methods.join(", "))));
  drawWires(pairs.filter((pair) => cards.has(pair.from) && cards.has(pair.to)));
}

function drawWires(pairs) {
  const origin = find("diagram").getBoundingClientRect();
  const middle = (name) => {
    const box = cards.get(name).box.getBoundingClientRect();
    return [box.left + box.width / 2 - origin.left, box.top + box.height / 2 - origin.top];
  };
  const wires = pairs.map((pair) => {
    const [[x1, y1], [x2, y2]] = [middle(pair.from), middle(pair.to)];
    const path = document.createElementNS("http://www.w3.org/2000/svg", "path");
    path.setAttribute("d", `M${x1},${y1} Q${(x1 + x2) / 2},${Math.min(y1, y2) - 20} ${x2},${y2}`);
    path.setAttribute("stroke-width", Math.min(4, 1 + Math.log10(1 + pair.rate)).toFixed(1));
    path.setAttribute("opacity", "0.45");
    return path;
  });
  find("wires").replaceChildren(...wires);
}

function drawEvents() {
  const latest = [...rows.event.values()].sort((one, other) => other.at - one.at).slice(0, EVENTS_SHOWN);
  find("events").replaceChildren(...latest.map((event) => make("li", formatEvent(event))));
}

function formatEvent(event) {
  const more = event.away_s !== null ? ` again, after ${event.away_s.toFixed(2)} s` : event.detail && `: ${event.detail}`;
  return `${clock(event.at)} ${event.name} ${event.what}${more}`;
}

// Avoids toLocaleTimeString, whose first call takes longer than rendering the whole page.
function clock(at) {
  const time = new Date(at * 1000);
  return [time.getHours(), time.getMinutes(), time.getSeconds()].map((part) => String(part).padStart(2, "0")).join(":");
}

function drawNodes() {
  nodes.draw();
  drawCount("node", nodes);
}

function stateOf(name, node) {
  const state = [node.ready ? "ready" : "not ready"];
  if (rows.cable.get(name)?.cut) state.push("disconnected");
  if (!node.schedulable) state.push("unschedulable");
  return state.join(", ");
}

function drawPods() {
  if (shown.node && !nodes.has(shown.node)) chooseNode(shown.node); // it is gone
  pods.draw();
  drawCount("pod", pods, shown.node && ` on ${shown.node}`);
}

const pluralize = (number, what) => `${number} ${what}${number === 1 ? "" : "s"}`;

function drawCount(kind, table, more = "") {
  const count = find(`${kind}s-count`);
  setAttribute(count, "aria-live", shown[`${kind}s`] ? "polite" : "off"); // else each new Pod would be read out
  setText(count, (table.length === table.size ? "" : `${table.length} of `) + pluralize(table.size, kind) + more);
}

// Formats an age like kubectl, in a single unit.
function ageOf(made) {
  const seconds = Math.max(0, Math.floor(Date.now() / 1000 - made));
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "m"]].find(([size]) => seconds >= 2 * size) ?? [1, "s"];
  return Math.floor(seconds / size) + unit;
}

function chooseNode(name) {
  shown.node = name === shown.node ? "" : name;
  pods.begin();
  markStale("node");
}

function choosePod(name) {
  shown.pod = name;
  sendAction("way", name);
  markStale("pod");
}

const formatDuration = (seconds) => (seconds < 1 ? `${Math.round(seconds * 1000)} ms` : `${seconds.toFixed(1)} s`);

function drawPodLifecycle() {
  const first = shown.way[0]?.at;
  const hint = first === undefined ? `${shown.pod} has not changed since the dashboard started.` : shown.pod;
  find("way-hint").textContent = hint;
  find("way").replaceChildren(
    ...shown.way.map((step) => line(formatDuration(step.at - first), step.what, step.role, make("code", step.place))),
  );
}

for (const [kind, table] of [["node", nodes], ["pod", pods]]) {
  find(`${kind}s-filter`).addEventListener("input", (event) => {
    shown[`${kind}s`] = event.target.value.trim().toLowerCase();
    table.begin();
    markStale(kind);
  });
}

// The browser's search sees only rendered rows. Its shortcut therefore focuses the filter field first, and opens the
// browser's search from there.
window.addEventListener("keydown", (event) => {
  const field = find(find("nodes").contains(document.activeElement) ? "nodes-filter" : "pods-filter");
  const isFind = event.key === "f" && (event.ctrlKey || event.metaKey);
  if (!isFind || document.activeElement === field || (nodes.isWhole && pods.isWhole)) return;
  event.preventDefault();
  field.select();
});

setInterval(() => markStale("pod"), AGE_REFRESH_INTERVAL_MS);
window.addEventListener("resize", () => markStale("traffic"));
for (const kind of ["pointerdown", "pointermove", "pointerup", "pointercancel"]) {
  window.addEventListener(kind, (event) => (isPressed = event.buttons !== 0));
}
connect();
