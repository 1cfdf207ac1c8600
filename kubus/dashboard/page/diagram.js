// The architecture diagram: a frame for each node, a card for each actor, and a tile for each Pod.
//
// The layout depends only on the actors, the nodes and the window, so cards do not move when Pods change.

import { drawArrows } from "./arrows.js";
import { box, button, find, formatRate, make, pluralize, setAttribute, setChildren, setText } from "./elements.js";
import {
  CONTROL_PLANE_ROLES, SUPERVISOR, WORKER_ROLES, actorStatus, byName, describeActor, isCut, isIsolated, isSelected, isServing,
  knownActors, marked, nodeStatus, nodeTone, nodesWithChangedPods, podNode, podStatus, podTone, podsOf, rows, select, selection,
  sendAction, simulatorOf, supervisorStatus, trafficPairs,
} from "./model.js";
import { showPods, showNodes } from "./tables.js";
import { TileGrid } from "./tiles.js";

const MAX_WORKER_FRAMES = 6; // more workers share one frame, with one card for each role
const MAX_NODE_BOXES = 12; // more nodes are tiles, whose Pods are in the side panel
const CLIENTS = "clients";
const CLIENTS_DESCRIPTION = "kubectl and other API users";
const TEMPLATE_HASH = /-[b-z2-9]{8,10}-(?=\w{5}$)/; // in the name of a Deployment's Pod
const CONTROLLER_ROLES = ["scheduler", "controller-manager"]; // side by side below their API server
const ROLE_ORDER = [...CONTROL_PLANE_ROLES, ...WORKER_ROLES];
// The diagram uses the first layout that fits. A compact layout lists the descriptions below the diagram.
const LAYOUTS = [
  ...[1.5, 1.3, 1.15, 1].map((scale) => ({ scale })),
  { scale: 1, compact: true },
  { scale: 0.93, compact: true },
  { scale: 0.93, compact: true, wrapped: true },
  { scale: 0.93, compact: true, wrapped: true, merged: true },
];
const POD_SIZES = [
  { name: "large", width: 10.3, height: 2.8 },
  { name: "medium", width: 10.3, height: 1.75 },
  { name: "medium", width: 8.5, height: 1.7 },
  { name: "medium", width: 6.2, height: 1.7 },
  { name: "small", width: 1.7, height: 1.7 },
];
const NODE_SIZES = [
  { name: "large", width: 8, height: 3 },
  { name: "medium", width: 6, height: 1.7 },
  { name: "small", width: 1.7, height: 1.7 },
];

let structure = ""; // the actors, nodes and window size for which the diagram was built
let actors = new Map();
let cards = new Map(); // by ID: the name of the first member
let cardOfActor = new Map();
let updaters = []; // functions that refresh the labels and buttons of nodes
let podGrids = new Map(); // by node
let nodeGrids = [];
let hovered;
const unscheduled = makePodGrid(find("unscheduled-pods"), "", "No Pod is waiting.");

export function drawDiagram(any) {
  if (any("actor", "remote", "view")) actors = knownActors();
  const isRebuilt = any("actor", "remote", "traffic", "node", "link", "view") && rebuildIfChanged();
  const all = isRebuilt || any("selection", "view");
  if (all || any("cluster", "actor")) drawSupervisor();
  if (all || any("node", "link", "fault")) for (const update of updaters) update();
  if (all || any("node", "link", "fault", "pod")) for (const grid of nodeGrids) grid.draw();
  if (any("node") || nodesWithChangedPods.values().some((node) => !rows.node.has(node))) nodesWithChangedPods.add("");
  for (const [node, grid] of podGrids) if (all || nodesWithChangedPods.has(node)) grid.draw();
  nodesWithChangedPods.clear();
  if (all || any("actor", "remote", "datastore", "traffic", "link", "fault", "node", "pod")) drawCardsAndArrows();
}

export function makePodGrid(element, node, emptyText) {
  return new TileGrid(element, {
    emptyText,
    sizes: POD_SIZES,
    items: () => podsOf(node),
    compare: byName,
    tone: (_, pod) => podTone(pod),
    describe: (key, pod) => {
      const [note, place] = [marked(podStatus(pod)), pod.node === node ? "" : `, on ${podNode(pod)}`];
      return { name: key.split("/")[1].replace(TEMPLATE_HASH, "-…"), note, label: `Pod ${key}: ${note}${place}` };
    },
    isChosen: (key) => isSelected("pods", key),
    choose: (key) => select("pods", key),
    showAll: () => showPods(node),
  });
}

// The structure

function rebuildIfChanged() {
  const view = find("diagram-view");
  const names = [...actors].map(([name, actor]) => name + describeActor(actor)).sort();
  const current = [view.offsetWidth, view.offsetHeight, names, [...rows.node.keys()], [...rows.link.keys()]].join("|");
  if (current === structure) return false;
  structure = current;
  const focused = document.activeElement.dataset.id;
  const groups = groupByNode();
  for (const layout of LAYOUTS) {
    build(groups, layout);
    if (fits(view)) break;
  }
  for (const grid of [...podGrids.values(), ...nodeGrids]) grid.measure();
  cards.get(focused)?.element.focus();
  return true;
}

function fits(view) {
  const isClipped = (element) => element.scrollWidth > element.clientWidth + 1;
  return view.scrollHeight <= view.clientHeight && ![view, ...view.querySelectorAll(".frame, .controllers, .card")].some(isClipped);
}

// Returns the frames of the control plane and of the workers. A control-plane node with a kubelet has a frame in each.
function groupByNode() {
  const [controlPlane, workers] = [new Map(), new Map()];
  const groupOf = (groups, name) => groups.get(name) ?? groups.set(name, { name, actors: [], nodes: [] }).get(name);
  const rank = (name) => ROLE_ORDER.indexOf(actors.get(name).role) + 1 || ROLE_ORDER.length + 1;
  for (const name of [...actors.keys()].sort((one, other) => rank(one) - rank(other) || byName(one, other))) {
    const { role, node } = actors.get(name);
    const isWorker = role === "kubelet" || (WORKER_ROLES.includes(role) && workers.has(node));
    const isControlPlane = CONTROL_PLANE_ROLES.includes(role) || (controlPlane.has(node) && !isWorker);
    groupOf(isControlPlane ? controlPlane : workers, node).actors.push(name);
  }
  for (const name of rows.node.keys()) {
    const simulator = simulatorOf(name);
    const isSimulated = !workers.has(name) && !rows.node.has(simulator) && workers.has(simulator);
    groupOf(workers, isSimulated ? simulator : name).nodes.push(name);
  }
  const sorted = (groups) => [...groups.keys()].sort(byName).map((name) => groups.get(name));
  return { controlPlane: sorted(controlPlane), workers: sorted(workers) };
}

function build({ controlPlane, workers }, layout) {
  [cards, cardOfActor, updaters, podGrids, nodeGrids] = [new Map(), new Map(), [], new Map([["", unscheduled]]), []];
  const diagram = find("diagram");
  diagram.style.setProperty("--scale", layout.scale);
  diagram.classList.toggle("compact", Boolean(layout.compact));
  diagram.classList.toggle("wrapped", Boolean(layout.wrapped));
  diagram.classList.toggle("single", controlPlane.length <= 1);
  const isMerged = workers.length > (layout.merged ? 1 : MAX_WORKER_FRAMES);
  const frames = isMerged ? [mergeGroups(workers)] : workers;
  find("clients").replaceChildren(makeCard(CLIENTS, "Clients", CLIENTS_DESCRIPTION, []));
  find("control-plane").replaceChildren(...controlPlane.map(makeFrame));
  find("workers").replaceChildren(...frames.map(makeFrame));
  find("workers").classList.toggle("single", frames.length === 1);
  const descriptions = new Map([...actors.values()].map((actor) => [actor.role, describeActor(actor)]));
  const roles = [...new Set([...ROLE_ORDER, ...descriptions.keys()])].filter((role) => descriptions.has(role));
  find("roles").replaceChildren(...roles.map((role) => box("div", "", make("dt", role), " ", make("dd", descriptions.get(role)))));
}

function mergeGroups(groups) {
  const all = (field) => groups.flatMap((group) => group[field]);
  return { name: pluralize(groups.length, "worker"), actors: all("actors"), nodes: all("nodes"), isMerged: true };
}

function makeFrame(group) {
  const isNode = group.nodes.length === 1 && group.nodes[0] === group.name;
  const head = box("div", "frame-head", isNode ? makeNodeTitle(group.name) : make("h3", group.name));
  if (group.nodes.length > 1 && !group.isMerged) head.firstChild.append(" ", box("span", "note", pluralize(group.nodes.length, "node")));
  const byRole = Map.groupBy(group.actors, (name) => actors.get(name).role);
  const made = [...byRole].map(([role, members]) => makeCard(members[0], role, describeActor(actors.get(members[0])), members));
  const controllers = made.filter((card) => CONTROLLER_ROLES.includes(card.dataset.role));
  if (controllers.length) made.splice(made.indexOf(controllers[0]), controllers.length, box("div", "controllers", ...controllers));
  const frame = box("div", "frame", head, made.length && box("div", "cards", ...made));
  frame.dataset.node = group.name;
  if (rows.link.has(group.name)) head.append(makePartitionButton(group.name, (update) => updaters.push(update)));
  const onBus = group.actors.filter((name) => actors.get(name).role !== "containerd");
  const isCutOff = () => rows.link.get(group.name)?.disconnected || (onBus.length > 0 && onBus.every(isIsolated));
  updaters.push(() => frame.classList.toggle("disconnected", isCutOff()));
  if (isNode) frame.append(box("p", "caption", "Pods"), makePodArea(group.name));
  else if (group.nodes.length > MAX_NODE_BOXES) frame.append(box("p", "caption", "Nodes, with their number of Pods"), makeNodeTiles(group.nodes));
  else if (group.nodes.length) frame.append(box("div", "nodes", ...group.nodes.sort(byName).map(makeNodeBox)));
  return frame;
}

function makeCard(id, title, description, members) {
  const [status, rate, restarts] = [box("span", "status"), box("span", "rate"), box("span", "restarts")];
  rate.ariaHidden = true; // the name would change with every measurement
  const name = box("strong", "", title, members.length > 1 && ` ×${members.length}`);
  const state = box("span", "state", members.length && box("span", "spoken", `${id}:`), status, rate);
  const sentence = box("span", "description", description);
  [name.ariaHidden, sentence.ariaHidden] = [members.length === 1, true]; // the actor's name and the title repeat them
  const element = box("button", "card", name, sentence, state, restarts);
  Object.assign(element, { type: "button", title: description });
  Object.assign(element.dataset, { id, role: members.length ? title : CLIENTS });
  element.addEventListener("click", () => select("actor", id));
  for (const type of ["pointerenter", "pointerleave", "focus", "blur"]) {
    element.addEventListener(type, () => {
      hovered = type === "pointerenter" || type === "focus" ? id : undefined;
      requestAnimationFrame(drawCardsAndArrows);
    });
  }
  const card = { id, element, status, rate, restarts, members };
  cards.set(id, card);
  for (const member of members) cardOfActor.set(member, card);
  drawCard(card, 0);
  return element;
}

function makeNodeTitle(name) {
  const status = box("span", "status");
  const title = button(name, () => select("nodes", name), { "aria-label": `Node ${name}` });
  updaters.push(() => {
    setText(status, marked(nodeStatus(name, rows.node.get(name))));
    setAttribute(status, "class", `status ${nodeTone(name, rows.node.get(name))}`);
    setAttribute(title, "aria-pressed", isSelected("nodes", name));
  });
  return box("h3", "", title, status);
}

function makeNodeBox(name) {
  const element = box("div", "node", makeNodeTitle(name), makePodArea(name));
  element.dataset.node = name;
  return element;
}

function makePodArea(node) {
  const element = make("div", undefined, { role: "group", "aria-label": `Pods on ${node}` });
  podGrids.set(node, makePodGrid(element, node, "No Pods"));
  return element;
}

function makeNodeTiles(names) {
  const element = make("div", undefined, { role: "group", "aria-label": "Nodes", class: "node-tiles" });
  const failing = (name) => podsOf(name).values().reduce((count, pod) => count + (podTone(pod) === "bad"), 0);
  const grid = new TileGrid(element, {
    emptyText: "No nodes",
    sizes: NODE_SIZES,
    items: () => new Map(names.map((name) => [name, { ...rows.node.get(name), failing: failing(name) }])),
    compare: (one, other) => (rows.node.get(one).place < rows.node.get(other).place ? -1 : 1),
    tone: (name, node) => (node.failing ? "bad" : nodeTone(name, node)),
    describe: (name, node) => {
      const pods = pluralize(podsOf(name).size, "Pod") + (node.failing ? `, ${node.failing} failing` : "");
      return { name, note: podsOf(name).size, label: `Node ${name}: ${marked(nodeStatus(name, node))}, ${pods}` };
    },
    isChosen: (name) => isSelected("nodes", name),
    choose: (name) => select("nodes", name),
    showAll: showNodes,
  });
  nodeGrids.push(grid);
  return element;
}

// `onCreate` receives a function that refreshes the button's label.
export function makePartitionButton(node, onCreate) {
  const isDisconnected = () => rows.link.get(node)?.disconnected;
  const element = button("", () => sendAction(isDisconnected() ? "join" : "cut", node), { class: "partition" });
  onCreate(() => {
    setText(element, isDisconnected() ? "Reconnect" : "Disconnect");
    setAttribute(element, "aria-label", `${element.textContent} ${node}`);
  });
  return element;
}

// The state of the actors

export const actorsOnSameCard = (name) => cardOfActor.get(name)?.members ?? [];
export const isExternalClient = (name) => !actors.has(name) && !ROLE_ORDER.includes(name.split("@")[0]);

function drawSupervisor() {
  const [element, { text, tone }] = [find("supervisor"), supervisorStatus()];
  setText(element.lastChild, tone === "good" ? `Watches ${pluralize(rows.actor.size, "actor")}` : text);
  setAttribute(element.lastChild, "class", `status ${tone}`);
  setAttribute(element, "aria-pressed", isSelected("actor", SUPERVISOR));
}

find("supervisor").addEventListener("click", () => select("actor", SUPERVISOR));

function drawCardsAndArrows() {
  if (find("diagram-view").hidden) return;
  const edges = measuredEdges();
  find("cut-legend").hidden = !edges.some((edge) => edge.cut);
  for (const card of cards.values()) drawCard(card, edges.reduce((sum, edge) => sum + (edge.from === card ? edge.rate : 0), 0));
  const selected = selection.resource === "actor" ? (cardOfActor.get(selection.key) ?? cards.get(selection.key)) : undefined;
  const arrows = mergeOppositeEdges(edges).map((edge) => ({ ...edge, from: edge.from.element, to: edge.to.element }));
  drawArrows(arrows, (cards.get(hovered) ?? selected)?.element);
}

function drawCard(card, rate) {
  const { text, tone } = cardStatus(card.members.map((name) => actors.get(name)));
  const restarts = card.members.reduce((sum, name) => sum + (actors.get(name).restarts ?? 0), 0);
  setText(card.status, marked(text, "Last")); // a card has no room for more
  setText(card.restarts, restarts ? `↻${restarts}` : "");
  setText(card.rate, rate ? formatRate(rate) : "");
  setAttribute(card.status, "class", `status ${tone}`);
  setAttribute(card.element, "data-tone", tone);
  setAttribute(card.element, "aria-pressed", [card.id, ...card.members].some((name) => isSelected("actor", name)));
}

function cardStatus(members) {
  if (!members.length) return { text: "External", tone: "remote" };
  const down = members.filter((actor) => actor.health !== "remote" && !isServing(actor));
  if (members.length > 1 && down.length) return { text: `${down.length} not serving`, tone: "bad" };
  return actorStatus(members.find((actor) => actor.leader) ?? members.find(isServing) ?? members[0]);
}

// Returns the traffic between cards. An idle connection is included only if it is cut, or its client has no active one.
function measuredEdges() {
  const edges = new Map();
  for (const pair of trafficPairs()) {
    const [from, to] = [cardOfActor.get(pair.from) ?? (isExternalClient(pair.from) && cards.get(CLIENTS)), cardOfActor.get(pair.to)];
    if (!from || !to || from === to) continue;
    const key = `${from.id} ${to.id}`;
    const [earlier, cut] = [edges.get(key) ?? { rate: 0, cut: true }, isCut(pair.from, pair.to)];
    edges.set(key, { from, to, rate: earlier.rate + (cut ? 0 : pair.rate), cut: earlier.cut && cut });
  }
  const active = new Set([...edges.values()].filter((edge) => edge.rate).map((edge) => edge.from));
  return [...edges.values()].filter((edge) => edge.rate || edge.cut || !active.has(edge.from));
}

// Datastore members stream Raft messages to each other, so each pair of them gets one arrow with two heads.
function mergeOppositeEdges(edges) {
  return edges.flatMap((edge) => {
    const isPeers = edge.from.element.dataset.role === edge.to.element.dataset.role;
    const opposite = isPeers && edges.find((other) => other.from === edge.to && other.to === edge.from);
    if (!opposite) return [edge];
    return edge.from.id < edge.to.id ? [{ ...edge, rate: edge.rate + opposite.rate, twoWay: true }] : [];
  });
}
