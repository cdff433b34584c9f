// The page that draws a dashboard. It places the panels on Grafana's grid, and reports what they show.

import "@fontsource/inter/latin-400.css";
import "@fontsource/inter/latin-500.css";
import { ThemeContext } from "@grafana/data";
import { GlobalStyles } from "@grafana/ui";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { load, theme } from "./data.js";
import { Panel } from "./panel.jsx";
import { annotations, resolveVariables, substitute } from "./prometheus.js";
import { withRepeats } from "./repeat.js";

// Grafana's grid, in pixels.
const COLUMNS = 24;
const LINE_HEIGHT = 38;
const GAP = 8;
const MARGIN = 16;

function Dashboard({ panels, contents, variables, range, marks }) {
  const columnWidth = (window.innerWidth - 2 * MARGIN + GAP) / COLUMNS;
  const lines = Math.max(...panels.map(({ gridPos }) => gridPos.y + gridPos.h));
  const place = (panel) => {
    const { x, y, w, h } = panel.gridPos;
    const size = { width: w * columnWidth - GAP, height: h * LINE_HEIGHT - GAP };
    const style = { position: "absolute", left: MARGIN + x * columnWidth, top: MARGIN + y * LINE_HEIGHT, ...size };
    return (
      <div key={panel.id} id={`panel-${panel.id}`} style={style}>
        {panel.type === "row" ? (
          <h5>{substitute(panel.title, variables)}</h5>
        ) : (
          <Panel panel={panel} content={contents.get(panel)} range={range} marks={marks} {...size} />
        )}
      </div>
    );
  };
  return (
    <ThemeContext.Provider value={theme}>
      <GlobalStyles />
      <div id="dashboard" style={{ position: "relative", height: lines * LINE_HEIGHT - GAP + 2 * MARGIN }}>
        {panels.map(place)}
      </div>
    </ThemeContext.Provider>
  );
}

const elementOf = (panel) => document.getElementById(`panel-${panel.id}`);

/** A graph is drawn only after its legend has been measured. */
async function untilGraphsAreDrawn(contents) {
  const graphs = [...contents.keys()].filter((panel) => panel.type === "timeseries" && contents.get(panel).frames[0]?.length);
  do {
    await new Promise(requestAnimationFrame);
  } while (!graphs.every((panel) => elementOf(panel).querySelector("canvas")));
}

/** The title of a panel and those of its columns, if they do not fit. */
function cutTitles(panel) {
  const titles = elementOf(panel).querySelectorAll(panel.type === "table" ? "h2, [role=columnheader] *" : "h2");
  return [...titles].filter((title) => title.scrollWidth > title.clientWidth).map((title) => title.textContent);
}

/** The values of each line of a table, with spaces between them. */
function linesOf({ length, fields }) {
  return Array.from({ length }, (_, line) => fields.map(({ values }) => values[line]).join(" "));
}

function report(panel, { hasData, figures, frames }) {
  const green = theme.visualization.getColorByName("green").toLowerCase();
  return {
    title: panel.title,
    hasData,
    cutTitles: cutTitles(panel),
    lines: panel.type === "timeseries" ? frames.map(({ fields }) => fields[1].config.displayNameFromDS) : frames.flatMap(linesOf),
    figures: figures.map(({ display, colIndex }) => ({
      legend: display.title ?? panel.targets[0].legendFormat,
      // Grafana's figure for a tile without data has no column, and the value 0.
      value: colIndex === undefined || !Number.isFinite(display.numeric) ? null : display.numeric,
      isGreen: display.color?.toLowerCase() === green,
    })),
  };
}

/** Draws the dashboard, and returns its marks and a report for each panel. `range` has the seconds `start`, `end` and `step`. */
window.draw = async ({ dashboard, chosen, range }) => {
  const { variables, options } = await resolveVariables(dashboard, chosen, range);
  const panels = withRepeats(dashboard.panels, options);
  const marks = await annotations(dashboard, variables, range);
  const contents = new Map();
  for (const panel of panels.filter(({ type }) => type !== "row")) {
    try {
      contents.set(panel, await load(panel, variables, range));
    } catch (error) {
      throw new Error(`panel "${panel.title}": ${error.message}`);
    }
  }
  // Grafana measures its texts, so the font has to be there first.
  await Promise.all(["400", "500"].map((weight) => document.fonts.load(`${weight} 14px Inter`)));
  const root = createRoot(document.getElementById("root"));
  flushSync(() =>
    root.render(<Dashboard panels={panels} contents={contents} variables={variables} range={range} marks={marks} />),
  );
  await untilGraphsAreDrawn(contents);
  return { panels: [...contents].map(([panel, content]) => report(panel, content)), marks };
};
