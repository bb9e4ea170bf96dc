// The ring of slots. The outer track has each partition's leader, and the inner tracks its other replicas.

import { h } from "../lib/dom.js";
import { counted } from "../lib/format.js";
import { shortened } from "./parts.js";

const SLOTS = 16_384;
const COLORS = 8;
const LEADER = { radius: 128, width: 36 };
/** The band that the other replicas share. */
const FOLLOWERS = { outer: 107, width: 36 };
/** With more partitions there is no room for names. */
const MAX_LABELS = 24;

/** @type {Map<string, number>} */
const colors = new Map();

/**
 * The class of a peer's color, which stays the same when others join or leave.
 * @param {string} name
 */
export function colorOf(name) {
  if (!colors.has(name)) colors.set(name, colors.size % COLORS);
  return `color-${colors.get(name)}`;
}

/**
 * @param {number} turn From 0 at the top, clockwise to 1.
 * @param {number} radius
 */
function point(turn, radius) {
  return [Math.sin(2 * Math.PI * turn), -Math.cos(2 * Math.PI * turn)].map((unit) => (unit * radius).toFixed(2));
}

/**
 * @param {Partition} partition
 * @param {number} radius
 * @param {number} width
 * @param {string} classes
 */
function arc({ first_slot, last_slot }, radius, width, classes) {
  const [from, to] = [first_slot / SLOTS, (last_slot + 1) / SLOTS];
  const gap = Math.min(0.2 / radius, (to - from) / 8);
  // Two halves, because one arc cannot be a full circle.
  const halves = [(from + to) / 2, to - gap].map((turn) => `A${radius},${radius} 0 0 1 ${point(turn, radius)}`);
  return h("path", { class: classes, d: `M${point(from + gap, radius)}${halves.join("")}`, "stroke-width": width });
}

/** @param {Partition} partition */
export function describeReplicas({ replicas }) {
  return replicas.map(({ name, state }) => (state === "holding" ? name : `${name} (${state})`)).join(", ");
}

/**
 * @param {Partition[]} partitions
 * @param {Set<string>} down The names of the peers that do not answer.
 * @param {string} summary
 */
export function ring(partitions, down, summary) {
  const step = FOLLOWERS.width / Math.max(3, ...partitions.map(({ replicas }) => replicas.length));
  const sectors = partitions.map((partition) => {
    const leader = partition.leader !== null && !down.has(partition.leader) ? partition.leader : null;
    const followers = partition.replicas.filter(({ name }) => name !== leader).map(({ name, state }, at) => {
      const classes = `follower ${down.has(name) ? "down" : `${colorOf(name)} ${state}`}`;
      return arc(partition, FOLLOWERS.outer - step * (at + 0.5), step - 2.5, classes);
    });
    const [x, y] = point((partition.first_slot + partition.last_slot + 1) / 2 / SLOTS, LEADER.radius);
    const name = leader === null ? "?" : leader.length > 5 ? `…${leader.slice(-4)}` : leader;
    return h(
      "g",
      { key: partition.id },
      h("title", null, `Partition ${partition.id}\nLeader: ${leader ?? "none"}\nOn: ${describeReplicas(partition)}`),
      arc(partition, LEADER.radius, LEADER.width, leader === null ? "leaderless" : colorOf(leader)),
      followers,
      partitions.length <= MAX_LABELS && h("text.name", { x, y }, name),
    );
  });
  const label = `${counted(partitions.length, "partition")}, ${summary}`;
  return h(
    "svg.ring",
    { viewBox: "-150 -150 300 300", role: "img", "aria-label": label },
    sectors,
    h("text.total", { y: -14 }, partitions.length),
    h("text.caption", { y: 10 }, partitions.length === 1 ? "partition" : "partitions"),
    h("text.caption", { y: 26 }, shortened(summary, 22)),
  );
}
