// Repeats a panel for each value of its variable, as Grafana does.

import { substitute } from "./prometheus.js";

/** Grafana escapes a value for a regular expression within a string. */
const escaped = (value) => value.replace(/[\\^$*+?.()|[\]{}]/g, "\\\\$&");

function copies(panel, values) {
  const { y, w, h } = panel.gridPos;
  const inLine = Math.min(values.length, panel.maxPerRow);
  const width = w / inLine;
  return values.map((value, index) => ({
    ...panel,
    id: `${panel.id}-${index}`,
    title: substitute(panel.title, { [panel.repeat]: value }),
    targets: panel.targets.map((target) => ({ ...target, expr: substitute(target.expr, { [panel.repeat]: escaped(value) }) })),
    gridPos: { x: (index % inLine) * width, y: y + Math.floor(index / inLine) * h, w: width, h },
  }));
}

/** `options` has the values of each variable. No later panel is moved down, so only the last one may be repeated. */
export function withRepeats(panels, options) {
  const isRepeated = (panel) => panel.type !== "row" && options[panel.repeat]?.length > 0;
  return panels.flatMap((panel) => (isRepeated(panel) ? copies(panel, options[panel.repeat]) : [panel]));
}
