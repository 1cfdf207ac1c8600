// The views that list all nodes, Pods and requests.

import { box, find, make, pluralize, setAttribute, setText } from "./elements.js";
import { LongTable } from "./long_table.js";
import { hooks, isSelected, marked, nodeStatus, nodeTone, podNode, podStatus, podTone, podsOf, rows, select, trafficPairs } from "./model.js";

// The filters also find the words with which the header and the legend describe a tone.
const NODE_WORDS = { bad: "down" };
const POD_WORDS = { bad: "failing", busy: "not ready, pending" };

const filters = { nodes: "", pods: "", node: undefined }; // two texts, and the node whose Pods are listed

const nodes = new LongTable(find("nodes"), {
  compare: (one, node, other, otherNode) => (node.place < otherNode.place ? -1 : 1),
  isWanted: (name, node) => matches(filters.nodes, [name, nodeStatus(name, node), NODE_WORDS[nodeTone(name, node)]]),
  cells: (name, node) => [marked(nodeStatus(name, node)), `${podsOf(name).size} of ${node.room}`, countRunning(name)],
  tone: nodeTone,
  isChosen: (name) => name === filters.node,
  choose: (name) => {
    filterByNode(name === filters.node ? undefined : name);
    if (filters.node) select("nodes", name);
  },
});
const pods = new LongTable(find("pods"), {
  compare: (one, pod, other, otherPod) => otherPod.made - pod.made || (one < other ? -1 : 1),
  isWanted: (name, pod) =>
    (filters.node === undefined || (rows.node.has(pod.node) ? pod.node : "") === filters.node) &&
    (!filters.pods || matches(filters.pods, [name, podNode(pod), pod.status, podStatus(pod), POD_WORDS[podTone(pod)]])),
  cells: (_, pod) => [marked(pod.faults ? podStatus(pod) : pod.status), `${pod.ready}/${pod.containers}`, pod.restarts, formatAge(pod.made), podNode(pod)],
  tone: (_, pod) => podTone(pod),
  isChosen: (name) => isSelected("pods", name),
  choose: (name) => select("pods", name),
});
export const tables = { node: nodes, pod: pods };

const matches = (filter, texts) => texts.join(" ").toLowerCase().includes(filter);
const countRunning = (node) => podsOf(node).values().reduce((count, pod) => count + (pod.status === "Running"), 0);

export function drawTables(any) {
  if (any("link", "fault", "view")) nodes.reconsider(); // the filter may match "disconnected" or "cut off"
  if (any("node", "view") && (filters.pods || filters.node !== undefined)) pods.reconsider(); // a Pod's node may be missing
  if (!any("cluster", "link", "fault", "node", "pod", "selection", "view")) return;
  if (filters.node && !nodes.has(filters.node)) filterByNode(undefined);
  nodes.draw();
  pods.draw();
  find("all-pods").hidden = filters.node === undefined;
  drawCount("node", nodes);
  drawCount("pod", pods, filters.node === undefined ? "" : filters.node ? ` on ${filters.node}` : " waiting for a node");
}

export function drawMessages(any) {
  if (!any("actor", "traffic", "view")) return;
  const line = (pair) => box("tr", "", ...[pair.from, pair.to, pair.rate || "idle", pair.methods.join(", ")].map((cell) => make("td", cell)));
  find("messages").replaceChildren(...trafficPairs().map(line));
}

// Opens the Pod table with the Pods of one node, with those that wait for a node if `node` is empty, or else with all.
export function showPods(node) {
  find("pods-filter").value = filters.pods = "";
  filterByNode(node);
  focusFilter("pods");
}

export const showNodes = () => focusFilter("nodes");

function focusFilter(table) {
  if (location.hash !== "#tables-view") history.pushState(null, "", "#tables-view");
  window.dispatchEvent(new Event("hashchange"));
  find(`${table}-filter`).select();
}

function filterByNode(name) {
  filters.node = name;
  pods.begin();
  hooks.markStale("node");
}

function drawCount(kind, table, more = "") {
  const count = find(`${kind}s-count`);
  setAttribute(count, "aria-live", filters[`${kind}s`] ? "polite" : "off"); // else each new Pod would be read out
  setText(count, (table.length === table.size ? "" : `${table.length} of `) + pluralize(table.size, kind) + more);
}

// Formats an age like kubectl, in a single unit.
export function formatAge(made) {
  const now = Date.now() / 1000 + (rows.cluster.get("")?.time_offset_s ?? 0); // timestamps are in cluster time
  const seconds = Math.max(0, Math.floor(now - made));
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "m"]].find(([size]) => seconds >= 2 * size) ?? [1, "s"];
  return Math.floor(seconds / size) + unit;
}

for (const [kind, table] of Object.entries(tables)) {
  find(`${kind}s-filter`).addEventListener("input", (event) => {
    filters[`${kind}s`] = event.target.value.trim().toLowerCase();
    table.begin();
    hooks.markStale(kind);
  });
}

find("all-pods").addEventListener("click", () => showPods(undefined));
document.querySelector('nav [href="#tables-view"]').addEventListener("click", () => filterByNode(undefined));

// The browser's search sees only rendered rows. Its shortcut therefore focuses the filter field first, and opens the
// browser's search from there.
window.addEventListener("keydown", (event) => {
  const table = find("nodes").contains(document.activeElement) ? "nodes" : "pods";
  const isFind = event.key === "f" && (event.ctrlKey || event.metaKey);
  const isComplete = find("tables-view").hidden ? !document.querySelector("#diagram [data-size=small], .node-tiles") : nodes.isWhole && pods.isWhole;
  if (!isFind || document.activeElement === find(`${table}-filter`) || isComplete) return;
  event.preventDefault();
  focusFilter(table);
});
