// A grid of buttons for Pods or nodes that never outgrows its element. It uses the largest tiles that fit. If even the
// smallest do not, it shows the items with problems first, and a last tile with the number of omitted items.
//
// Tab focuses one tile, and the arrow keys, Home and End move the focus.

import { box, make, setAttribute, setChildren, setText } from "./elements.js";

const GAP = 4; // pixels between tiles
const MIN_TARGET = 24; // pixels; WCAG's minimum size of a pointer target
const MORE_WIDTH = 5.5; // in em
const KEPT_SUFFIX = 5; // characters at the end of a name that are never cut off, as many as a generated suffix has
const TONES = ["bad", "busy", "good", "done"]; // by priority

export class TileGrid {
  #tiles = new Map(); // the rendered buttons, by key
  #more = make("button", "", { type: "button", class: "tile more" });
  #active; // the key whose tile has the focus, or had it last
  #space; // the element's size and font size, in pixels
  #columns = 1;

  // `items` returns a Map, `tone` the class of an item, and `describe` its { name, note, label }. `sizes` lists
  // { name, width, height } in em, the largest first. `choose` and `showAll` handle clicks.
  constructor(element, options) {
    Object.assign(this, options, { element });
    element.classList.add("tiles");
    element.dataset.empty = options.emptyText;
    element.addEventListener("keydown", (event) => this.#onKey(event));
    this.#more.addEventListener("click", () => this.showAll());
  }

  measure() {
    const { clientWidth: width, clientHeight: height } = this.element;
    this.#space = { width, height, em: parseFloat(getComputedStyle(this.element).fontSize) };
  }

  draw() {
    const items = this.items();
    const grids = this.sizes.map((size) => this.#gridOf(size));
    const grid = grids.find((each) => each.capacity >= items.size) ?? grids.at(-1);
    const isWhole = grid.capacity >= items.size;
    const keys = isWhole ? [...items.keys()] : this.#mostImportant(items, grid.capacity - grid.moreSpan);
    keys.sort((one, other) => this.compare(one, other));
    const hadFocus = this.element.contains(document.activeElement);
    this.#tiles = new Map(keys.map((key) => [key, this.#tileOf(key, items.get(key))]));
    if (!isWhole) {
      setText(this.#more, `+${items.size - keys.length} more`);
      this.#more.style.gridColumn = `span ${grid.moreSpan}`;
    }
    setChildren(this.element, [...this.#tiles.values(), ...(isWhole ? [] : [this.#more])]);
    this.#columns = grid.columns;
    setAttribute(this.element, "data-size", grid.name);
    this.element.style.gridTemplateColumns = `repeat(${grid.columns}, minmax(0, 1fr))`;
    this.element.style.gridAutoRows = `${grid.height}px`;
    const stop = this.#tiles.get(this.#active) ?? this.#tiles.get(keys[0]);
    for (const tile of this.#tiles.values()) setAttribute(tile, "tabindex", tile === stop ? 0 : -1);
    if (hadFocus && !this.element.contains(document.activeElement)) stop?.focus();
  }

  #gridOf(size) {
    const [width, height] = [size.width, size.height].map((length) => Math.max(MIN_TARGET, Math.floor(length * this.#space.em)));
    const columns = Math.max(1, Math.floor((this.#space.width + GAP) / (width + GAP)));
    const capacity = columns * Math.floor((this.#space.height + GAP) / (height + GAP));
    const moreSpan = Math.min(columns, Math.ceil((MORE_WIDTH * this.#space.em) / (width + GAP)));
    return { name: size.name, height, columns, capacity, moreSpan };
  }

  #mostImportant(items, count) {
    const byTone = Object.fromEntries(TONES.map((tone) => [tone, []]));
    for (const [key, item] of items) {
      const keys = byTone[this.tone(key, item)];
      if (keys.length < count) keys.push(key);
    }
    return Object.values(byTone).flat().slice(0, Math.max(0, count));
  }

  #tileOf(key, item) {
    const tile = this.#tiles.get(key) ?? this.#makeTile(key);
    const { name, note, label } = this.describe(key, item);
    const [shownName, shownNote, spoken] = tile.children;
    setText(shownName.firstChild, name.slice(0, -KEPT_SUFFIX));
    setText(shownName.lastChild, name.slice(-KEPT_SUFFIX));
    setText(shownNote, note);
    setText(spoken, label);
    setAttribute(tile, "class", `tile ${this.tone(key, item)}`);
    setAttribute(tile, "title", label);
    setAttribute(tile, "aria-pressed", this.isChosen(key));
    return tile;
  }

  #makeTile(key) {
    const tile = box("button", "", box("span", "name", make("span"), make("span")), box("span", "note"), box("span", "spoken"));
    tile.type = "button";
    for (const shown of tile.querySelectorAll(".name, .note")) shown.ariaHidden = true; // the label has their words
    tile.addEventListener("click", () => this.choose(key));
    tile.addEventListener("focus", () => {
      for (const other of this.#tiles.values()) setAttribute(other, "tabindex", other === tile ? 0 : -1);
      this.#active = key;
    });
    return tile;
  }

  #onKey(event) {
    const steps = { ArrowRight: 1, ArrowLeft: -1, ArrowDown: this.#columns, ArrowUp: -this.#columns, Home: -Infinity, End: Infinity };
    if (!(event.key in steps) || event.altKey || event.metaKey) return;
    event.preventDefault();
    const tiles = [...this.element.children];
    tiles[Math.max(0, Math.min(tiles.indexOf(event.target) + steps[event.key], tiles.length - 1))].focus();
  }
}
