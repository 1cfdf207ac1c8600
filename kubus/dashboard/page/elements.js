// DOM helpers. User-supplied strings are always inserted as text, never as HTML.

const OBJECT_NAME = /^([a-z0-9][a-z0-9.-]*)[/ ]([^/\s]+)(?: +-n +([^/\s]+))?$/i;

export const find = (id) => document.getElementById(id);

export function make(tag, text, attributes = {}) {
  const element = document.createElement(tag);
  if (text !== undefined) element.textContent = text;
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

// Unchanged values are not set again, so that the browser lays out only the changes.
export function setText(element, text) {
  if (element.textContent !== String(text)) element.textContent = text;
}

export function setAttribute(element, name, value) {
  if (element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
}

// Creates an element with a class and children. A string becomes a text node, and an empty child is omitted.
export function box(tag, className, ...children) {
  const element = make(tag, undefined, className ? { class: className } : {});
  element.append(...children.filter(Boolean));
  return element;
}

export function button(text, onClick, attributes = {}) {
  const element = make("button", text, { type: "button", ...attributes });
  element.addEventListener("click", onClick);
  return element;
}

// Replaces an element's children without moving those that stay, because moving an element removes its focus.
export function setChildren(parent, children) {
  const kept = new Set(children);
  for (const child of [...parent.children]) if (!kept.has(child)) child.remove();
  let next = parent.firstElementChild;
  for (const child of children) {
    if (child === next) next = next.nextElementSibling;
    else parent.insertBefore(child, next);
  }
}

export const pluralize = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;

// Avoids toLocaleTimeString, whose first call takes longer than rendering the whole page.
export function formatTime(at) {
  const time = new Date(typeof at === "number" ? at * 1000 : at);
  return [time.getHours(), time.getMinutes(), time.getSeconds()].map((part) => String(part).padStart(2, "0")).join(":");
}

export const formatRate = (rate) => `${rate < 10 ? rate.toFixed(1) : Math.round(rate)}/s`;

export const note = (text) => box("p", "note", text);
export const entry = (time, ...content) => box("li", "", box("span", "time", time), box("div", "", ...content));

// Calls `onEnter` with the resource, name and namespace when the user enters an object's name in a text field.
export function onObjectEntered(input, onEnter) {
  input.addEventListener("input", () => input.setCustomValidity(""));
  input.addEventListener("keydown", ({ key }) => {
    if (key !== "Enter") return;
    const [, resource, name, namespace = "default"] = OBJECT_NAME.exec(input.value.trim()) ?? [];
    if (resource) return onEnter(resource.toLowerCase(), name, namespace);
    input.setCustomValidity("Enter TYPE/NAME, optionally followed by -n NAMESPACE.");
    input.reportValidity();
  });
}
