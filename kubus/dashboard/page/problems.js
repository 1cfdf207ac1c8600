// The list of `kubus problems`, at the top of the side panel.

import { box, button, find, make, note, pluralize, setChildren, setText } from "./elements.js";
import { HEALTH_TONES, marked, rows, select } from "./model.js";

let cards = new Map(); // by object; they are reused, so that an update keeps the focus

export function drawProblems() {
  const { items = [], total = 0, error } = rows.problems.get("") ?? {};
  find("problems").hidden = !total && !error;
  setText(find("problems-title"), error ? "Problems" : marked(pluralize(total, "problem")));
  cards = new Map(items.map((problem) => [idOf(problem), drawCard(problem)]));
  const more = total > items.length && `Run kubus problems to see the other ${total - items.length}.`;
  const notes = [error && `The objects cannot be checked: ${error}`, more].filter(Boolean).map(note);
  setChildren(find("problem-list"), [...cards.values(), ...notes]);
}

const idOf = ({ resource, key }) => `${resource}/${key}`;

function drawCard(problem) {
  const { resource, key, health, subject, lines: [verdict, ...details] } = problem;
  // A whole resource that cannot be checked has no key, and no panel.
  const title = () => (key ? button(subject, () => select(resource, key), { class: "link" }) : make("strong", subject));
  const card = cards.get(idOf(problem)) ?? box("div", "", title(), make("p"));
  card.className = `finding ${HEALTH_TONES.get(health)}`;
  setText(card.lastChild, [verdict.slice(subject.length + 1), ...details].join("\n"));
  return card;
}
