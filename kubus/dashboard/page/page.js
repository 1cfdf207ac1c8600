// Switches between the views, and redraws the visible one when its rows have changed, at most once per frame.

import { drawDiagram } from "./diagram.js";
import { find, formatTime, pluralize, setAttribute, setText } from "./elements.js";
import { connect, hooks, isDegraded, isLastKnown, isSelected, isServing, knownActors, missingVoters, nodeTone, podCountsByTone, rows } from "./model.js";
import { drawPanel, handleAnswer, openSelection, refreshPanel } from "./panel.js";
import { drawProblems } from "./problems.js";
import { drawMessages, drawTables, tables } from "./tables.js";
import { drawTraces, handleTraceAnswer } from "./traces.js";

const AGE_REFRESH_INTERVAL_MS = 10_000;
const VIEWS = new Map([["diagram-view", drawDiagram], ["tables-view", drawTables], ["messages-view", drawMessages], ["traces-view", drawTraces]]);

const stale = new Set();
let view;
let isPressed = false;

function markStale(kind) {
  if (!stale.size) requestAnimationFrame(draw);
  stale.add(kind);
}

function draw() {
  if (isPressed) return requestAnimationFrame(draw); // redrawing a pressed button would lose the click
  const changed = new Set(stale);
  stale.clear();
  const isFlipped = isLastKnown() !== document.body.classList.contains("last-known"); // which changes every status
  document.body.classList.toggle("last-known", isLastKnown());
  if (isFlipped) changed.add("view").add("problems");
  const any = (...kinds) => kinds.some((kind) => changed.has(kind));
  if (any("cluster", "datastore", "actor", "remote", "link", "fault", "node", "pod", "problems")) drawSummary();
  if (any("problems")) drawProblems();
  VIEWS.get(view)(any);
  drawPanel(any);
}

// The header lists only problems, the most serious first, or else the size of the cluster.
function drawSummary() {
  if (isLastKnown()) {
    const { fault, known_at: at } = rows.cluster.get("");
    setText(find("summary"), `${fault}. This page shows the last known state, from ${formatTime(at)}.`);
    return setAttribute(find("summary"), "class", "status outdated");
  }
  const fault = rows.cluster.get("")?.fault || rows.datastore.get("")?.fault;
  const actors = pluralize(rows.actor.size, rows.remote.size ? "local actor" : "actor");
  const [nodes, pods] = [pluralize(rows.node.size, "node"), pluralize(rows.pod.size, "Pod")];
  const members = [...knownActors().values()].filter((actor) => actor.role === "state");
  const problems = [
    ["bad", [...rows.actor.values()].filter((actor) => !isServing(actor)).length, `${actors} not serving`],
    ["bad", [...rows.node].filter(([name, node]) => nodeTone(name, node) === "bad").length, `${nodes} down`],
    ["bad", members.filter(missingVoters).length, `${pluralize(members.length, "member")} without quorum`],
    ["bad", podCountsByTone.get("bad"), `${pods} failing`],
    ["busy", [...rows.actor.values()].filter(isDegraded).length, `${actors} degraded`],
    ["busy", podCountsByTone.get("busy"), `${pods} not ready`],
  ].filter(([, count]) => count);
  find("simulated").hidden = !rows.node.values().some((node) => node.simulated);
  const failed = rows.problems.get("")?.failed; // such as a Deployment without Pods, which none of those counts shows
  const text = problems.map(([, count, problem]) => `${count} of ${problem}`).join(", ") || (failed && pluralize(failed, "failed object"));
  const injected = rows.fault.size > 1 ? pluralize(rows.fault.size, "injected fault") : rows.fault.keys().map((key) => `Fault: ${key}`).next().value;
  setText(find("summary"), [fault || text, injected].filter(Boolean).join(". ") || `All ${actors} serving, ${nodes}, ${pods}`);
  setAttribute(find("summary"), "class", `status ${fault || failed || injected ? "bad" : (problems[0]?.[0] ?? "good")}`);
}

function showView() {
  view = VIEWS.has(location.hash.slice(1)) ? location.hash.slice(1) : "diagram-view";
  for (const link of document.querySelectorAll("nav a")) {
    find(link.hash.slice(1)).hidden = link.hash !== `#${view}`;
    setAttribute(link, "aria-current", link.hash === `#${view}` && "page");
  }
  [find("side-panel").hidden, find("trace-panel").hidden] = [view === "traces-view", view !== "traces-view"];
  markStale("navigation"); // unlike "view", not on every change of the window's size
  markStale("view");
}

Object.assign(hooks, {
  markStale,
  onAnswer(answer) {
    if ("number" in answer) handleTraceAnswer(answer);
    if (!("number" in answer) || answer.fault) handleAnswer(answer);
  },
  onSelect: openSelection,
  onReset: () => Object.values(tables).forEach((table) => table.clear()),
  onRow(kind, key, row) {
    if (row) tables[kind]?.set(key, row);
    else tables[kind]?.delete(key);
    if (isSelected(`${kind}s`, key)) refreshPanel();
  },
});

find("theme").addEventListener("click", () => {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem("theme", dataset.theme);
});
for (const type of ["pointerdown", "pointermove", "pointerup", "pointercancel"]) {
  window.addEventListener(type, (event) => (isPressed = event.buttons !== 0));
}
window.addEventListener("hashchange", showView);
window.addEventListener("resize", () => markStale("view"));
setInterval(() => markStale("pod"), AGE_REFRESH_INTERVAL_MS);
showView();
connect();
// This comes last, because a browser that blocks storage throws an error here.
if (localStorage.getItem("theme")) document.documentElement.dataset.theme = localStorage.getItem("theme");
