// The side panel: the details of the selected actor or object, or else the cluster's recent activity.

import { actorsOnSameCard, isExternalClient, makePartitionButton, makePodGrid } from "./diagram.js";
import {
  box, button, entry, find, formatRate, formatTime, make, note, onObjectEntered, pluralize, setAttribute, setChildren, setText,
} from "./elements.js";
import {
  actorStatus, describeActor, hooks, isConnected, knownActors, marked, missingVoters, nodeStatus, nodeTone, podNode, podStatus, podTone,
  podsOf, rows, select, SUPERVISOR, selection, sendAction, supervisorStatus, trafficPairs,
} from "./model.js";
import { formatAge } from "./tables.js";
import { makeDiagnosis, showTrace } from "./traces.js";

const POLL_INTERVAL_MS = 2000;
const MIN_REQUEST_INTERVAL_MS = 500; // for an object that changes continuously
const EVENTS_SHOWN = 50;
const PAIRS_SHOWN = 20;
const STATUS_MESSAGE_MS = 10_000;
const ACTOR_ACTIONS = [["Kill", "kill"], ["Pause", "hang"], ["Resume", "continue"], ["Restart", "restart"]];
const LOG_TONES = new Map([["warning", "status busy"], ["error", "status bad"], ["critical", "status bad"]]);

const sections = new Map(); // the panel's sections by name, each with the data from which it was built
let details; // the server's last response about the selection
let isRequestPending = false;
let timer;
let statusTimer;
let opener = {}; // the element that gets the focus when the panel closes, and its group
let hasExisted = false; // whether the selected Pod or node had a row while it was selected
let updaters = []; // functions that refresh the live parts of the sections

export function openSelection() {
  if (!find("details").contains(document.activeElement) && selection.key) {
    opener = { element: document.activeElement, group: document.activeElement.closest("[role=group]") };
  }
  [details, updaters, hasExisted] = [undefined, [], false];
  sections.clear();
  find("activity").hidden = Boolean(selection.key);
  find("details").hidden = !selection.key;
  find("details-body").scrollTop = find("history").scrollTop = 0;
  (selection.key ? find("details-title") : findOpener())?.focus();
  hooks.markStale("selection");
  request();
}

// The opener is gone if its object was deleted or the diagram was rebuilt. The focus then goes to what is nearest.
function findOpener() {
  const { element, group } = opener;
  const card = [...document.querySelectorAll(".card")].find((each) => each.dataset.id === element?.dataset.id);
  return [element, card, group?.querySelector('button[tabindex="0"]'), find("lookup")].find((each) => each?.checkVisibility());
}

// Requests the details again soon, because the selected object has changed.
export function refreshPanel() {
  if (!isRequestPending && timer?.delay !== MIN_REQUEST_INTERVAL_MS) schedule(MIN_REQUEST_INTERVAL_MS);
}

function schedule(delay) {
  clearTimeout(timer?.id);
  timer = { id: setTimeout(request, delay), delay };
}

function request() {
  const hasNoDetails = selection.resource === "actor" && !rows.actor.has(selection.key);
  if (hasNoDetails || document.hidden || !isConnected()) return schedule(POLL_INTERVAL_MS);
  clearTimeout(timer?.id);
  [timer, isRequestPending] = [undefined, true];
  if (selection.key) sendAction("describe", selection.key, { resource: selection.resource });
  else sendAction("changes", "");
}

export function handleAnswer(answer) {
  if (!("resource" in answer) && !answer.changes) return showStatus(answer.said ?? answer.fault);
  isRequestPending = false;
  schedule(POLL_INTERVAL_MS);
  if (answer.changes) sections.set("latest", answer.changes);
  else if (answer.resource === selection.resource && answer.of === selection.key) {
    const latest = answer.details?.history?.items?.find((each) => each.resource);
    // The user may have typed a short name, such as deploy.
    if (latest && (latest.resource !== selection.resource || latest.key !== selection.key)) return select(latest.resource, latest.key);
    details = answer.details ?? { error: answer.fault };
  }
  hooks.markStale("details");
}

function showStatus(text) {
  find("said").textContent = text;
  clearTimeout(statusTimer);
  statusTimer = setTimeout(() => setText(find("said"), ""), STATUS_MESSAGE_MS);
}

export function drawPanel(any) {
  if (any("connection")) request();
  if (any("event")) drawEvents();
  if (!selection.key) {
    if (any("details") && sections.has("latest")) drawChanges(sections.get("latest"));
    return;
  }
  const isActor = selection.resource === "actor";
  setChildren(find("details-body"), (isActor ? actorSections() : objectSections()).filter(Boolean));
  setChildren(find("history"), (isActor ? actorLogSections() : historySections()).filter(Boolean));
  setAttribute(find("history"), "aria-label", isActor ? "Log" : "History");
  for (const update of updaters) update();
}

// Returns a section of the panel. It is rebuilt only if its data has changed, so that it keeps the user's text selection.
function section(name, data, build) {
  const text = JSON.stringify(data);
  if (sections.get(name)?.text !== text) {
    const hadFocus = sections.get(name)?.element.contains(document.activeElement);
    const element = box("section", "", ...build(data));
    element.dataset.section = name;
    sections.set(name, { text, element });
    if (hadFocus) find("details-body").focus({ preventScroll: true });
  }
  return sections.get(name).element;
}

// Returns a section for one part of the server's response.
function listSection(name, title, emptyText, buildItems) {
  return section(name, details?.[name] ?? { error: details?.error }, ({ items, error }) => [
    make("h3", title),
    items?.length ? buildItems(items) : note(error ? `Not available: ${error}` : items ? emptyText : "Loading …"),
  ]);
}

const entries = (items) => box("ol", "entries", ...items);
const facts = (pairs) => box("dl", "facts", ...pairs.map(([term, value]) => box("div", "", make("dt", term), make("dd", value))));

function drawHead(kind, title, { text, tone }) {
  setText(find("details-kind"), kind);
  setText(find("details-title"), title);
  setText(find("details-status"), kind === "Process" ? text : marked(text)); // the supervisor's silence is current
  setAttribute(find("details-status"), "class", text && `status ${tone}`);
}

// `status` is undefined if the Pod or node has no row. Only its history shows whether it ever had one.
function drawObjectHead(kind, key, status) {
  hasExisted ||= Boolean(status || details?.history?.items?.some((each) => each.resource));
  drawHead(kind, key, status ?? { text: hasExisted ? "Deleted" : details ? "Not found" : "", tone: "remote" });
}

// Activity

function drawEvents() {
  const latest = [...rows.event].sort(([one], [other]) => other - one).slice(0, EVENTS_SHOWN);
  const shown = new Map([...find("events").children].map((item) => [item.dataset.id, item])); // a log announces only new items
  setChildren(find("events"), latest.map(([number, event]) => shown.get(`${number} ${event.at}`) ?? eventEntry(event, number)));
  find("no-events").hidden = latest.length > 0;
  find("events").parentElement.hidden = !latest.length;
}

function eventEntry(event, number) {
  const more = event.away_s !== null ? ` again, after ${event.away_s.toFixed(2)} s` : event.detail && `: ${event.detail}`;
  const item = entry(formatTime(event.at), `${event.name} ${event.what}${more}`);
  item.dataset.id = `${number} ${event.at}`;
  return item;
}

function drawChanges(changes) {
  if (find("changes").querySelector(":focus-visible")) return; // the list must not move under the keyboard focus
  const nameOf = (revision) => `${revision.resource} ${revision.key}`;
  const change = (revision) => {
    const name = `${revision.resource.split(".")[0]}/${revision.key.split("/").at(-1)}`;
    const link = button(name, () => select(revision.resource, revision.key), { class: "link" });
    return entry(formatTime(revision.at), link, note(`${revision.event} by ${revision.author}`));
  };
  const element = section("latest-changes", changes, ({ items, error }) => [
    error && note(`Not available: ${error}`),
    ...(items ?? []).filter((each) => each.warning).map((each) => note(each.warning)),
    entries([...Map.groupBy((items ?? []).filter((each) => !each.warning), nameOf).values()].map(([latest]) => change(latest))),
  ]);
  setChildren(find("changes"), [element]);
}

// Actors

function actorSections() {
  const name = selection.key;
  const actor = knownActors().get(name);
  if (name === SUPERVISOR) return supervisorSections();
  if (name === "clients") {
    drawHead("Outside the cluster", "Clients", { text: "" });
    const text = "HTTPS clients are kubectl, operators and Pods. Clients named cli are Kubus' commands, including this dashboard.";
    return [section("about", text, () => [make("p", text)]), trafficSection("Requests to", "to", (pair) => isExternalClient(pair.from))];
  }
  drawHead("Actor", name, actor ? actorStatus(actor) : { text: "Removed", tone: "remote" });
  if (!actor) return [];
  const isLocal = rows.actor.has(name);
  const siblings = actorsOnSameCard(name);
  const events = [...rows.event].filter(([, event]) => event.name === name).sort(([one], [other]) => other - one);
  const process = [["Process ID", actor.pid || "none"], ["Memory", actor.memory_mb ? `${actor.memory_mb} MB` : "not measured"], ["Restarts", actor.restarts]];
  return [
    section("about", describeActor(actor), (text) => [make("p", text)]),
    !isLocal && section("remote", name, () => [note("This actor runs on another machine. Run kubus ui there to control it.")]),
    isLocal && section("actions", name, () => ACTOR_ACTIONS.map(([label, action]) => actionButton(label, action, name))),
    isLocal && section("process", process, (pairs) => [facts(pairs)]),
    actor.reason && section("findings", actor.reason, (reason) => [box("div", "finding bad", reason)]),
    missingVoters(actor) && section("quorum", missingVoters(actor), (names) => [box("div", "finding bad", `No response from ${names.join(", ")}`)]),
    actor.problems?.length && section("problems", actor.problems, (problems) => problems.map((text) => box("div", "finding busy", text))),
    events.length && section("restarts", events, () => [make("h3", "Events"), entries(events.map(([key, each]) => eventEntry(each, key)))]),
    siblings.length > 1 && siblingSection(siblings),
    details?.state && listSection("state", "State", "This actor reports no state.", stateFields),
    trafficSection("Requests to", "to", (pair) => pair.from === name),
    trafficSection("Requests from", "from", (pair) => pair.to === name),
  ];
}

function supervisorSections() {
  drawHead("Process", SUPERVISOR, supervisorStatus());
  const { fault, supervisor } = rows.cluster.get("") ?? {};
  const restarts = rows.actor.values().reduce((sum, actor) => sum + actor.restarts, 0);
  const pairs = [["Process ID", supervisor?.pid ?? "unknown"], ["Actors", rows.actor.size], ["Their restarts", restarts]];
  return [
    section("about", "", () => [make("p", "Starts the actors of this machine, checks their health, and restarts them.")]),
    section("process", pairs, () => [facts(pairs)]),
    section("problems", [fault, ...(supervisor?.problems ?? [])], (texts) => texts.map((text) => text && box("div", "finding bad", text))),
  ];
}

const stateFields = (fields) => box("dl", "fields", ...fields.map(({ path, value }) => box("div", "", make("dt", path), make("dd", value))));

function actorLogSections() {
  const line = ({ at, level, event, text }) =>
    at ? entry(formatTime(at), box("strong", LOG_TONES.get(level), event), text && make("samp", text)) : box("li", "pair", make("samp", text));
  return [rows.actor.has(selection.key) && listSection("log", "Log, newest first", "The log is empty.", (lines) => entries(lines.map(line)))];
}

const actionButton = (label, action, name) => button(label, () => sendAction(action, name), { "aria-label": `${label} ${name}` });

function siblingSection(names) {
  const actors = knownActors();
  const statuses = names.filter((name) => actors.has(name)).map((name) => [name, actorStatus(actors.get(name))]);
  const item = ([name, { text, tone }]) =>
    box("li", "pair", button(name, () => select("actor", name), { class: "link" }), box("span", `status ${tone}`, text));
  return section("siblings", statuses, () => [make("h3", "Actors on this card"), entries(statuses.map(item))]);
}

function trafficSection(title, side, isWanted) {
  const pairs = trafficPairs().filter(isWanted).slice(0, PAIRS_SHOWN);
  const item = (pair) =>
    box("li", "pair", box("div", "", pair[side], note(pair.methods.join(", "))), box("span", "time", pair.rate ? formatRate(pair.rate) : "idle"));
  return pairs.length && section(`traffic-${side}`, pairs, () => [make("h3", title), entries(pairs.map(item))]);
}

// Objects

function objectSections() {
  const { resource, key } = selection;
  const own = resource === "pods" ? podSections(key) : resource === "nodes" ? nodeSections(key) : [diagnosisSection(true)];
  if (!["pods", "nodes"].includes(resource)) drawHead(resource, key, { text: "" });
  const item = (event) =>
    entry(formatTime(event.at), box("strong", event.warning ? "status busy" : "", event.reason), event.count > 1 && ` ×${event.count}`, note(event.message));
  return [...own, listSection("events", "Events", "No Events.", (events) => entries(events.map(item)))];
}

function faultSection(key) {
  const faults = rows.pod.get(key)?.faults;
  const text = `Injected fault: ${faults}. The diagnosis below changes only if a probe or a container fails.`;
  return faults && section("faults", faults, () => [box("div", "finding bad", text)]);
}

function diagnosisSection(withLog) {
  const build = ({ items = [], error }) => [error && note(`No diagnosis: ${error}`), ...items.map((each) => makeDiagnosis(each, withLog))];
  return details?.findings && section("findings", details.findings, build);
}

function historySections() {
  const [name, namespace] = selection.key.split("/").reverse();
  const trace = () => showTrace(`${selection.resource}/${name}`, namespace);
  return [
    section("trace", name, () => [button("Trace the latest change", trace, { class: "link" })]),
    listSection("history", "History", "No revision is recorded.", (revisions) => entries(revisions.map(revisionEntry))),
    details?.lifecycle?.items.length && listSection("lifecycle", "Lifecycle in the source code", "", lifecycleEntries),
  ];
}

function podSections(key) {
  const pod = rows.pod.get(key);
  drawObjectHead("Pod", key, pod && { text: podStatus(pod), tone: podTone(pod) });
  if (!pod) return [];
  const pairs = [["Node", podNode(pod) || "none"], ["Ready", `${pod.ready}/${pod.containers}`], ["Restarts", pod.restarts], ["Age", formatAge(pod.made)]];
  const log = ([{ container, previous, text }]) =>
    box("div", "", note(`Container ${container}${previous ? ", previous run" : ""}${text ? "" : ": no output."}`), text && make("pre", text));
  return [
    section("facts", pairs, () => [facts(pairs)]),
    faultSection(key),
    diagnosisSection(false),
    pod.node && listSection("log", "Last log lines", "No container has started.", log),
  ];
}

function nodeSections(name) {
  const node = rows.node.get(name);
  drawObjectHead("Node", name, node && { text: nodeStatus(name, node), tone: nodeTone(name, node) });
  if (!node) return [];
  const pairs = [["Address", node.address || "none"], ["Pods", `${podsOf(name).size} of ${node.room}`]];
  const pods = () => {
    const grid = makePodGrid(make("div", undefined, { role: "group", "aria-label": `Pods on ${name}` }), name, "No Pods");
    updaters.push(() => (grid.measure(), grid.draw()));
    return [make("h3", "Pods"), grid.element];
  };
  return [
    section("facts", pairs, () => [facts(pairs)]),
    diagnosisSection(false),
    rows.link.has(name) && section("actions", name, () => [makePartitionButton(name, (update) => updaters.push(update))]),
    section("node-pods", name, pods),
  ];
}

function revisionEntry(revision) {
  if (revision.warning) return box("li", "pair", note(revision.warning));
  const change = ([path, old, now]) =>
    box("div", "change", make("code", path), old !== null && make("del", old), now !== null && make("ins", now));
  return entry(
    revision.at ? formatTime(revision.at) : "unknown",
    make("strong", revision.request || revision.event),
    note([revision.author && `by ${revision.author}`, revision.version && `revision ${revision.version}`].filter(Boolean).join(", ")),
    revision.trigger && note(`Trigger: ${revision.trigger}`),
    ...revision.notes.map(note),
    ...revision.changes.map(change),
    revision.omitted && note(`and ${pluralize(revision.omitted, "more field")}`),
  );
}

function lifecycleEntries(steps) {
  const elapsed = (seconds) => (seconds < 1 ? `${Math.round(seconds * 1000)} ms` : `${seconds.toFixed(1)} s`);
  return entries(steps.map((step) => entry(elapsed(step.at - steps[0].at), step.what, note(step.role), make("code", step.place))));
}

find("close").addEventListener("click", () => select("", ""));
window.addEventListener("keydown", (event) => event.key === "Escape" && selection.key && select("", ""));
onObjectEntered(find("lookup"), (resource, name, namespace) => select(resource, `${namespace}/${name}`));
