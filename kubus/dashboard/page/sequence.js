// Draws a trace as a sequence diagram. Each row is one step, with an arrow from the actor that caused it.
//
// The rows are the options of a list box, so the keyboard focus stays on the list when the trace grows.

import { box, find, make, setAttribute, setChildren } from "./elements.js";

const MIN_AXIS_S = 0.001; // the bars are divided by the length of the axis
const PAGE_STEPS = 15; // for Page Up and Page Down

let steps = []; // those that are displayed
let items = new Map(); // the rows' elements by step ID, each with the data from which it was built
let chosenId;
let onChoose;

export const formatDuration = (seconds) =>
  seconds >= 1 ? `${seconds.toFixed(2)} s` : `${(seconds * 1000).toFixed(seconds < 0.01 ? 1 : 0)} ms`;
export const stepTitle = (step) => `${step.name} ${step.object}`.trim();
export const stepDuration = (step) => (step.duration_s === null ? "running" : formatDuration(step.duration_s));

// `choose` is called with the ID of the step that the user selects.
export function drawSequence(lifelines, shownSteps, selectedId, choose) {
  [steps, chosenId, onChoose] = [shownSteps, selectedId, choose];
  find("sequence").style.setProperty("--lifelines", lifelines.length);
  const total = Math.max(MIN_AXIS_S, ...steps.map((step) => step.start_s + (step.duration_s ?? 0)));
  find("sequence").style.setProperty("--total", total);
  const axis = box("span", "axis", ...["0", formatDuration(total / 2), formatDuration(total)].map((text) => make("span", text)));
  find("lifelines").replaceChildren(box("span", "time", "Start"), axis, ...lifelines.map(makeLifeline));
  const before = items;
  items = new Map(steps.map((step) => {
    const text = JSON.stringify([step, lifelines]);
    return [step.id, before.get(step.id)?.text === text ? before.get(step.id) : { text, element: makeStep(step, lifelines) }];
  }));
  setChildren(find("steps"), [...items.values()].map(({ element }) => element));
  const chosen = steps.find((step) => step.id === chosenId);
  for (const [id, { element }] of items) {
    setAttribute(element, "aria-selected", id === chosenId);
    element.classList.toggle("cause", id === chosen?.cause);
  }
  setAttribute(find("steps"), "aria-activedescendant", chosen ? `step-${chosenId}` : "");
}

export const revealStep = (id) => items.get(id)?.element.scrollIntoView({ block: "nearest" });

function makeLifeline(name) {
  const [role, node] = name.split("@");
  return box("div", "", make("strong", role), node && box("span", "note", node));
}

function makeStep(step, lifelines) {
  const tone = step.error ? "status bad" : step.duration_s === null ? "status busy" : "note";
  const outcome = box("span", tone, step.error ? "failed" : stepDuration(step));
  const label = box("span", "label", make("strong", step.name), step.object && make("span", step.object), outcome);
  const direction = step.from === step.to ? "self" : step.from < step.to ? "right" : "left";
  const isInRightHalf = step.from + step.to >= lifelines.length;
  const track = box("div", isInRightHalf ? "track mirrored" : "track", box("span", `message ${direction}`), label);
  const bar = box("span", step.is_wait ? "bar wait" : "bar");
  const element = box("div", `step${step.critical ? " critical" : ""}`, box("span", "time", formatDuration(step.start_s)), bar, track);
  bar.style.setProperty("--start", Math.max(0, step.start_s));
  bar.style.setProperty("--duration", step.duration_s ?? "var(--total)");
  element.style.setProperty("--first", Math.min(step.from, step.to));
  element.style.setProperty("--last", Math.max(step.from, step.to));
  const route = `${lifelines[step.from]} to ${step.actor}`;
  element.append(box("span", "spoken", step.critical ? `${route}, critical path` : route));
  Object.assign(element, { id: `step-${step.id}`, role: "option" });
  element.addEventListener("click", () => onChoose(step.id));
  return element;
}

find("steps").addEventListener("keydown", (event) => {
  const index = steps.findIndex((step) => step.id === chosenId);
  const at = (position) => steps[Math.max(0, Math.min(steps.length - 1, position))];
  const targets = {
    ArrowDown: at(index + 1),
    ArrowUp: at(index - 1),
    PageDown: at(index + PAGE_STEPS),
    PageUp: at(index - PAGE_STEPS),
    Home: steps[0],
    End: steps.at(-1),
    ArrowLeft: steps.find((step) => step.id === steps[index]?.cause),
    ArrowRight: steps.find((step) => step.cause === chosenId),
  };
  if (!(event.key in targets) || event.altKey || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  if (!targets[event.key]) return;
  chosenId = targets[event.key].id; // the next key can arrive before the next frame is drawn
  onChoose(chosenId);
});
