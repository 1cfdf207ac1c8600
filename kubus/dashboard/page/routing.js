// Finds orthogonal routes between rectangles that avoid all obstacles, by an A* search on a grid. It uses no DOM.
//
// Routes to the same target merge into one line. Other routes may cross, but avoid running along each other.
// A rectangle is { left, top, right, bottom } in pixels.

const CELL = 6; // pixels between grid lines
const CLEARANCE = 4; // minimum pixels between a route and an obstacle
const HEAD_ROOM = 11; // minimum length of the straight end of a route, which holds the arrowhead
const CORNER = 9; // pixels at each end of a rectangle's side where no route attaches
// In units of the cost of one cell.
const COST = {
  bend: 7, crossing: 6, overlap: 60, beside: 5, nearObstacle: 0.6, insideFrame: 0.5, alongFrame: 4, nearFrame: 0.4, offCenter: 0.65, secondHead: 30, shared: 0.25,
  sidewaysStart: 25, // toward a target above or below; the sides of a server are left to the arrows that arrive there
  crowdedPort: 12, // a factor, so that arrowheads do not touch
};
const STEPS = [[1, 0], [0, 1], [-1, 0], [0, -1]]; // by direction; `direction & 1` is the axis

export class Router {
  #nets = new Map(); // the routes so far, by net

  // `frames` are outlines that routes may cross, but should not follow.
  constructor(width, height, obstacles, frames) {
    this.columns = Math.ceil(width / CELL);
    this.lines = Math.ceil(height / CELL);
    const size = this.columns * this.lines;
    this.blocked = new Uint8Array(size);
    this.penalty = new Float32Array(size * 2); // by cell and axis
    this.owner = new Uint16Array(size * 2); // the number of the net that uses a cell, by cell and axis
    this.costs = new Float64Array(size * 4); // by search state: cell and direction
    this.previous = new Int32Array(size * 4);
    for (const frame of frames) this.#addFrame(frame);
    for (const obstacle of obstacles) {
      this.#forEachCell(obstacle, CLEARANCE, (cell) => (this.blocked[cell] = 1));
      this.#addPenalty(obstacle, CLEARANCE + CELL, COST.nearObstacle, [0, 1]);
    }
    const outside = { left: 0, top: 0, right: (this.columns - 1) * CELL, bottom: (this.lines - 1) * CELL };
    for (const side of sidesOf(outside)) this.#forEachCell(side, 1, (cell) => (this.blocked[cell] = 1));
  }

  // Returns the points of a route from one rectangle to another, or undefined if obstacles enclose one of them.
  // Routes with the same `netName` must have the same target.
  route(from, to, netName, startRoom = CLEARANCE) {
    if (!this.#nets.has(netName)) this.#nets.set(netName, { number: this.#nets.size + 1, tails: new Map(), spans: [] });
    const net = this.#nets.get(netName);
    const starts = new Map(this.#ports(from, startRoom, net).map((port) => [port.cell * 4 + port.direction, port]));
    if (to.bottom < from.top || to.top > from.bottom) {
      for (const port of starts.values()) if (!(port.direction & 1)) port.cost += COST.sidewaysStart;
    }
    const ends = new Map(this.#ports(to, HEAD_ROOM, net).map((port) => [port.cell, port]));
    for (const cell of net.tails.keys()) ends.delete(cell);
    const last = this.#search(starts, ends, net, [...net.spans, grow(to, HEAD_ROOM + CELL)]);
    if (last < 0) return undefined;
    const states = [last];
    while (this.previous[states[0]] >= 0) states.unshift(this.previous[states[0]]);
    const [start, end] = [starts.get(states[0]), ends.get(last >> 2)];
    const own = states.map((state) => this.#point(state >> 2));
    const points = [start.point, ...own, ...(end ? [end.point] : net.tails.get(last >> 2).rest())];
    this.#addTails(states, points, net);
    const corners = withoutStraightPoints(points);
    corners.slice(1).forEach((point, index) => this.#occupy(corners[index], point, net));
    return corners;
  }

  // Records how a route continues from each of its cells, and what it costs to follow it from there.
  #addTails(states, points, net) {
    let next = net.tails.get(states.at(-1) >> 2);
    for (let index = states.length - (next ? 2 : 1); index >= 0; index--) {
      const direction = (states[index + 1] ?? states[index]) & 3;
      const cost = next ? next.cost + COST.shared + (next.direction === direction ? 0 : COST.bend) : 0;
      next = { direction, cost, rest: () => points.slice(index + 2) };
      net.tails.set(states[index] >> 2, next);
    }
  }

  #search(starts, ends, net, goals) {
    const queue = new MinHeap();
    const { costs, previous, columns } = this;
    const visit = (state, cost, before) => {
      if (cost >= costs[state]) return;
      costs[state] = cost;
      previous[state] = before;
      queue.push(cost + this.#distance(state >> 2, goals), state);
    };
    costs.fill(Infinity);
    for (const [state, port] of starts) visit(state, port.cost, -1);
    let [best, bestCost] = [-1, Infinity];
    while (queue.size && queue.lowest < bestCost) {
      const state = queue.pop();
      const [cell, direction] = [state >> 2, state & 3];
      const total = costs[state] + this.#finishCost(cell, direction, ends.get(cell), net);
      if (total < bestCost) [best, bestCost] = [state, total];
      if (net.tails.has(cell)) continue;
      for (let turn = 0; turn < 4; turn++) {
        const next = cell + STEPS[turn][0] + STEPS[turn][1] * columns;
        if (turn === (direction ^ 2) || this.blocked[next]) continue;
        const bend = turn === direction ? 0 : COST.bend + (this.owner[cell * 2 + (turn & 1)] ? COST.overlap : 0);
        visit(next * 4 + turn, costs[state] + 1 + bend + this.penalty[next * 2 + (turn & 1)] + this.#conflictCost(next, turn & 1, net), state);
      }
    }
    return best;
  }

  // Returns the cost of ending a route in a cell, at the target's port `end` or by joining an earlier route.
  #finishCost(cell, direction, end, net) {
    const tail = net.tails.get(cell);
    if (tail) return (direction === tail.direction ? 0 : COST.bend) + tail.cost;
    if (!end) return Infinity;
    return end.cost + (net.tails.size ? COST.secondHead : 0) + (direction === (end.direction ^ 2) ? 0 : COST.bend);
  }

  #conflictCost(cell, axis, net) {
    const isForeign = (index) => this.owner[index] !== 0 && this.owner[index] !== net.number;
    const [index, sideways] = [cell * 2 + axis, axis ? 2 : this.columns * 2];
    let cost = 0;
    if (isForeign(index)) cost += COST.overlap;
    if (isForeign(index ^ 1)) cost += COST.crossing;
    if (isForeign(index - sideways) || isForeign(index + sideways)) cost += COST.beside;
    return cost;
  }

  #distance(cell, goals) {
    const [x, y] = [(cell % this.columns) * CELL, Math.floor(cell / this.columns) * CELL];
    let nearest = Infinity;
    for (const goal of goals) {
      nearest = Math.min(nearest, Math.max(goal.left - x, x - goal.right, 0) + Math.max(goal.top - y, y - goal.bottom, 0));
    }
    return nearest / CELL;
  }

  // Returns the free cells at least `room` pixels outside a rectangle from which a route can attach to it.
  #ports(rectangle, room, net) {
    const { left, top, right, bottom } = rectangle;
    return [right, bottom, left, top].flatMap((edge, direction) => {
      const axis = direction & 1;
      const [low, high] = axis ? [left, right] : [top, bottom];
      const outside = direction < 2 ? Math.ceil((edge + room) / CELL) : Math.floor((edge - room) / CELL);
      const ports = [];
      for (let along = Math.ceil((low + CORNER) / CELL); along * CELL <= high - CORNER; along++) {
        const [column, line] = axis ? [along, outside] : [outside, along];
        const cell = line * this.columns + column;
        if (column < 0 || column >= this.columns || this.blocked[cell] !== 0) continue;
        const cost = Math.abs(along - (low + high) / 2 / CELL) * COST.offCenter + COST.crowdedPort * this.#conflictCost(cell, axis, net);
        ports.push({ cell, direction, cost, point: axis ? [along * CELL, edge] : [edge, along * CELL] });
      }
      return ports;
    });
  }

  #occupy([x1, y1], [x2, y2], net) {
    const span = { left: Math.min(x1, x2), top: Math.min(y1, y2), right: Math.max(x1, x2), bottom: Math.max(y1, y2) };
    net.spans.push(span);
    this.#forEachCell(span, 1, (cell) => (this.owner[cell * 2 + (x1 === x2 ? 1 : 0)] = net.number));
  }

  #addFrame(frame) {
    this.#addPenalty(frame, 0, COST.insideFrame, [0, 1]);
    sidesOf(frame).forEach((side, index) => {
      this.#addPenalty(side, CLEARANCE, COST.alongFrame, [index & 1]);
      this.#addPenalty(side, CLEARANCE + CELL, COST.nearFrame, [index & 1]);
    });
  }

  #addPenalty(rectangle, margin, cost, axes) {
    for (const axis of axes) this.#forEachCell(rectangle, margin, (cell) => (this.penalty[cell * 2 + axis] += cost));
  }

  // Visits the cells that are less than `margin` pixels outside a rectangle.
  #forEachCell(rectangle, margin, visit) {
    const { left, top, right, bottom } = grow(rectangle, margin);
    for (let line = Math.max(0, Math.floor(top / CELL) + 1); line * CELL < bottom && line < this.lines; line++) {
      for (let column = Math.max(0, Math.floor(left / CELL) + 1); column * CELL < right && column < this.columns; column++) {
        visit(line * this.columns + column);
      }
    }
  }

  #point(cell) {
    return [(cell % this.columns) * CELL, Math.floor(cell / this.columns) * CELL];
  }
}

export const TWO_WAY_START_ROOM = HEAD_ROOM;

const grow = ({ left, top, right, bottom }, by) => ({ left: left - by, top: top - by, right: right + by, bottom: bottom + by });

// Returns the top, left, bottom and right side, so that `index & 1` is the axis of a side.
function sidesOf(rectangle) {
  const { left, top, right, bottom } = rectangle;
  return [{ bottom: top }, { right: left }, { top: bottom }, { left: right }].map((side) => ({ ...rectangle, ...side }));
}

function withoutStraightPoints(points) {
  return points.filter(([x, y], index) => {
    const [before, after] = [points[index - 1], points[index + 1]];
    return !before || !after || !((before[0] === x && after[0] === x) || (before[1] === y && after[1] === y));
  });
}

class MinHeap {
  #priorities = [];
  #values = [];

  get size() {
    return this.#values.length;
  }

  get lowest() {
    return this.#priorities[0];
  }

  push(priority, value) {
    let index = this.size;
    for (; index > 0 && this.#priorities[(index - 1) >> 1] > priority; index = (index - 1) >> 1) this.#move((index - 1) >> 1, index);
    this.#priorities[index] = priority;
    this.#values[index] = value;
  }

  pop() {
    const [first, priority, value] = [this.#values[0], this.#priorities.pop(), this.#values.pop()];
    if (!this.size) return first;
    let index = 0;
    for (let child = 1; child < this.size; index = child, child = 2 * child + 1) {
      if (child + 1 < this.size && this.#priorities[child + 1] < this.#priorities[child]) child++;
      if (this.#priorities[child] >= priority) break;
      this.#move(child, index);
    }
    this.#priorities[index] = priority;
    this.#values[index] = value;
    return first;
  }

  #move(from, to) {
    this.#priorities[to] = this.#priorities[from];
    this.#values[to] = this.#values[from];
  }
}
