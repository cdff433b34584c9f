// Prepares a panel's data with Grafana's own code: the format of tables, transformations, units, thresholds and overrides.

import {
  applyFieldOverrides,
  createTheme,
  FieldConfigOptionsRegistry,
  getFieldDisplayValues,
  standardTransformers,
  standardTransformersRegistry,
  transformDataFrame,
} from "@grafana/data";
import { transformV2 } from "grafana-result-transformer";
import { lastValueFrom } from "rxjs";
import { query } from "./prometheus.js";

export const theme = createTheme({ colors: { mode: "dark" } });
const context = { theme, timeZone: "utc", replaceVariables: (text) => text };

// Grafana's server registers the transformations and the options of fields. Some transformations are exported under two names.
standardTransformersRegistry.setInit(() =>
  [...new Set(Object.values(standardTransformers))].map((transformation) => ({ id: transformation.id, transformation })),
);
const NUMERIC_OPTIONS = ["unit", "min", "max", "decimals", "noValue", "thresholds", "mappings", "color"];
const GRAPH_DEFAULTS = { drawStyle: "line", lineWidth: 1, showPoints: "auto", pointSize: 5 };

/** The standard options, and the custom ones that this panel sets. */
function registryFor({ defaults, overrides }) {
  const custom = Object.keys(defaults.custom ?? {}).map((name) => `custom.${name}`);
  const overridden = overrides.flatMap(({ properties }) => properties.map(({ id }) => id));
  const options = [...new Set([...NUMERIC_OPTIONS, ...custom, ...overridden])].map((id) => ({
    id,
    path: id.replace("custom.", ""),
    isCustom: id.startsWith("custom."),
    process: (value) => value,
    shouldApply: (field) => field.type === "number" || !NUMERIC_OPTIONS.includes(id),
  }));
  return new FieldConfigOptionsRegistry(() => options);
}

function fieldConfigOf(panel) {
  const { defaults, overrides = [] } = structuredClone(panel.fieldConfig);
  if (defaults.thresholds) {
    defaults.thresholds.steps[0].value = -Infinity;
  }
  if (panel.type === "timeseries") {
    defaults.color ??= { mode: "palette-classic" };
    defaults.custom = { ...GRAPH_DEFAULTS, ...defaults.custom };
  }
  return { defaults, overrides };
}

/** The frames of a panel, whether they have any value, and for a tile the figures that it shows. */
export async function load(panel, variables, range) {
  const series = (await Promise.all(panel.targets.map((target) => query(target, variables, range)))).flat();
  const hasData = series.some(({ fields }) => fields[1].values.some(Number.isFinite));
  const formatted = transformV2({ data: series }, { targets: panel.targets, app: "dashboard" }, {}).data;
  const data = await lastValueFrom(transformDataFrame(panel.transformations ?? [], formatted));
  const fieldConfig = fieldConfigOf(panel);
  const frames = applyFieldOverrides({ ...context, data, fieldConfig, fieldConfigRegistry: registryFor(fieldConfig) });
  if (panel.type !== "stat") {
    return { frames, hasData, figures: [] };
  }
  const { reduceOptions } = panel.options;
  return { frames, hasData, figures: getFieldDisplayValues({ ...context, data: frames, fieldConfig, reduceOptions }) };
}
