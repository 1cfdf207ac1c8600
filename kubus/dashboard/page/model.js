// The browser's copy of the server's rows, the user's selection, and the WebSocket connection.

const RECONNECT_DELAY_MS = 1000;
const KINDS = ["cluster", "datastore", "actor", "remote", "link", "fault", "node", "pod", "problems", "traffic", "event"];
const POD_TONES = [
  ["good", /^Running$/],
  ["done", /^(Succeeded|Completed|ExitCode:0)$/],
  ["busy", /^(Pending|SchedulingGated|(Init:)?ContainerCreating|Init:\d+\/\d+|PodInitializing|NotReady|Terminating)$/],
];
const CONNECTION_LOST = "The command kubus ui has ended or is unreachable";

export const HEALTH_TONES = new Map([["working", "good"], ["progressing", "busy"], ["failed", "bad"]]);
export const SUPERVISOR = "supervisor";
export const CONTROL_PLANE_ROLES = ["state", "apiserver", "scheduler", "controller-manager"];
export const WORKER_ROLES = ["kubelet", "proxy", "containerd", "dns"];
const DESCRIPTIONS = new Map([
  ["state", "Stores all objects, like etcd."],
  ["apiserver", "Serves the Kubernetes API."],
  ["scheduler", "Assigns Pods to nodes."],
  ["controller-manager", "Moves objects toward their desired state."],
  ["kubelet", "Starts and monitors the node's Pods."],
  ["proxy", "Routes Service traffic to Pods."],
  ["containerd", "Pulls images and runs containers."],
  ["dns", "Resolves the names of Services."],
  ["balancer", "Forwards clients to a healthy API server."],
]);

export const rows = Object.fromEntries(KINDS.map((kind) => [kind, new Map()]));
export const podsByNode = new Map(); // the Pods of each node by key; unscheduled Pods have the node ""
export const podCountsByTone = new Map(); // kept up to date, so that the header need not visit every Pod
export const nodesWithChangedPods = new Set();
export const selection = { resource: "", key: "" }; // an API object, or an actor if the resource is "actor"
export const hooks = { onRow() {}, onReset() {}, onAnswer() {}, onSelect() {}, markStale() {} }; // set by page.js

const CONVERSIONS = {
  node: (name, node) => ({ ...node, place: sortKey(name) }),
  pod: (_, [node, status, ready, containers, restarts, made, , health, faults]) => ({ node, status, ready, containers, restarts, made, health, faults }),
};
let socket;

export const sortKey = (name) => name.replace(/\d+/g, (digits) => digits.padStart(9, "0")); // w2 before w10
export const byName = (one, other) => (sortKey(one) < sortKey(other) ? -1 : 1);
export const isSelected = (resource, key) => selection.resource === resource && selection.key === key;
export const isConnected = () => socket.readyState === WebSocket.OPEN;

export function select(resource, key) {
  Object.assign(selection, { resource, key });
  hooks.onSelect();
}

export function connect() {
  socket = new WebSocket(`ws://${location.host}/live${location.search}`);
  socket.onmessage = (message) => handleMessage(JSON.parse(message.data));
  socket.onopen = () => hooks.markStale("connection");
  socket.onclose = () => {
    const { known_at = Date.now() / 1000, time_offset_s } = rows.cluster.get("") ?? {};
    rows.cluster.set("", { fault: CONNECTION_LOST, known_at, time_offset_s });
    hooks.markStale("cluster");
    setTimeout(connect, RECONNECT_DELAY_MS);
  };
}

export function sendAction(what, name, more = {}) {
  if (isConnected()) socket.send(JSON.stringify({ do: what, of: name, ...more }));
}

function handleMessage(message) {
  if (message.answer) return hooks.onAnswer(message.answer);
  if (message.whole) {
    for (const node of podsByNode.keys()) nodesWithChangedPods.add(node);
    podsByNode.clear();
    podCountsByTone.clear();
    hooks.onReset();
  }
  for (const [kind, known] of Object.entries(rows)) {
    if (message.whole) known.clear();
    for (const [key, row] of Object.entries(message.rows[kind] ?? {})) put(kind, key, row && (CONVERSIONS[kind]?.(key, row) ?? row));
    if (message.whole || message.rows[kind]) hooks.markStale(kind);
  }
}

function put(kind, key, row) {
  if (kind === "pod") indexPod(key, rows.pod.get(key), row);
  if (row) rows[kind].set(key, row);
  else rows[kind].delete(key);
  hooks.onRow(kind, key, row);
}

function countPod(pod, change) {
  if (pod) podCountsByTone.set(podTone(pod), (podCountsByTone.get(podTone(pod)) ?? 0) + change);
}

function indexPod(key, old, pod) {
  countPod(old, -1);
  countPod(pod, 1);
  if (old && old.node !== pod?.node) {
    podsByNode.get(old.node).delete(key);
    if (!podsByNode.get(old.node).size) podsByNode.delete(old.node);
    nodesWithChangedPods.add(old.node);
  }
  if (!pod) return;
  if (!podsByNode.has(pod.node)) podsByNode.set(pod.node, new Map());
  podsByNode.get(pod.node).set(key, pod);
  nodesWithChangedPods.add(pod.node);
}

// Derived values

// Nothing is current while the supervisor or the server does not respond, so each status that is shown has this prefix.
export const isLastKnown = () => rows.cluster.get("")?.known_at !== undefined;
export const marked = (text, prefix = "Last known") => (text && isLastKnown() ? `${prefix}: ${text}` : text);

// The node "" has all Pods that wait for a node: the unscheduled ones, and those whose node does not exist.
export function podsOf(node) {
  const groups = node ? [node] : [...podsByNode.keys()].filter((name) => !rows.node.has(name));
  return groups.length > 1 ? new Map(groups.flatMap((name) => [...podsByNode.get(name)])) : (podsByNode.get(groups[0]) ?? new Map());
}

export const podNode = (pod) => (!pod.node || rows.node.has(pod.node) ? pod.node : `${pod.node} (missing)`);
const isUnready = (pod) => pod.status === "Running" && pod.ready < pod.containers;

// The status decides only until the server has diagnosed the Pod.
export function podTone(pod) {
  if (pod.faults) return "bad";
  if (pod.health) return HEALTH_TONES.get(pod.health);
  return isUnready(pod) ? "busy" : (POD_TONES.find(([, statuses]) => statuses.test(pod.status))?.[0] ?? "bad");
}

export function podStatus(pod) {
  if (pod.faults) return `Fault: ${pod.faults}`;
  return isUnready(pod) ? "Running, not ready" : pod.status;
}

export function supervisorStatus() {
  const supervisor = rows.cluster.get("")?.supervisor;
  if (!supervisor) return { text: "No response", tone: "bad" };
  return isDegraded(supervisor) ? { text: "Degraded", tone: "busy" } : { text: "Serving", tone: "good" };
}

// The simulated kubelet of w1 represents w1-0, w1-1 and so on.
export const simulatorOf = (node) => node.replace(/-\d+$/, "");
const isCutOff = (node) => isIsolated(`kubelet@${node}`) || (!rows.node.has(simulatorOf(node)) && isIsolated(`kubelet@${simulatorOf(node)}`));

export function nodeStatus(name, node) {
  const status = [node.ready ? "ready" : "not ready"];
  if (rows.link.get(name)?.disconnected) status.push("disconnected");
  else if (isCutOff(name)) status.push("cut off");
  if (!node.schedulable) status.push("unschedulable");
  return status.join(", ");
}

export const nodeTone = (name, node) => (!node.ready || rows.link.get(name)?.disconnected || isCutOff(name) ? "bad" : node.schedulable ? "good" : "busy");

export function describeActor(actor) {
  return DESCRIPTIONS.get(actor.role) ?? (actor.description || "Runs your code as a custom actor.");
}

export const isServing = (actor) => actor.health === "serving" && actor.responding;
export const isDegraded = (actor) => actor.problems?.length > 0;
export const missingVoters = (actor) => rows.datastore.get("")?.missing[`${actor.role}@${actor.node}`];

export const isIsolated = (name) => rows.fault.values().some((fault) => fault.is_isolated && fault.actors.includes(name));

export function isCut(one, other) {
  const separates = (fault, actor, peer) => fault.actors.includes(actor) && fault.cut_from.includes(peer);
  return rows.fault.values().some((fault) => separates(fault, one, other) || separates(fault, other, one));
}

export function actorStatus(actor) {
  if (missingVoters(actor) && ["serving", "remote"].includes(actor.health)) return { text: "No quorum", tone: "bad" };
  if (actor.health === "remote") return actor.leader ? { text: "Leader", tone: "leader" } : { text: "Remote", tone: "remote" };
  if (actor.health !== "serving") {
    const tone = ["failed", "unhealthy", "paused", "backoff", "stopped"].includes(actor.health) ? "bad" : "busy";
    return { text: actor.health[0].toUpperCase() + actor.health.slice(1), tone };
  }
  if (!actor.responding) return { text: "No response", tone: "bad" };
  if (isIsolated(`${actor.role}@${actor.node}`)) return { text: "Cut off", tone: "bad" };
  if (isDegraded(actor)) return { text: "Degraded", tone: "busy" };
  if (actor.leader) return { text: "Leader", tone: "leader" };
  return { text: actor.leader === false ? (actor.role === "state" ? "Follower" : "Standby") : "Serving", tone: "good" };
}

// Returns every pair of a client and a server that have exchanged messages, the busiest first.
export function trafficPairs() {
  if (isLastKnown()) return [];
  const isUp = (name) => !rows.actor.has(name) || isServing(rows.actor.get(name));
  const pairs = [...rows.traffic].flatMap(([to, clients]) => Object.entries(clients).map(([from, row]) => ({ from, to, ...row })));
  return pairs.filter((pair) => isUp(pair.from) && isUp(pair.to)).sort((one, other) => other.rate - one.rate);
}

// Returns the actors of all machines.
export const knownActors = () => new Map([...rows.remote, ...rows.actor]);
