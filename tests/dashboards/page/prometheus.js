// Asks Prometheus as Grafana's server would, and returns the data frames that it would send to the browser.

import { createDataFrame } from "@grafana/data";

const firstNumber = (text) => Number(text.match(/\d+/)?.[0] ?? -1);
// The orders of a variable's options, by Grafana's numbers for them.
const SORTS = {
  1: (values) => values.toSorted(),
  2: (values) => values.toSorted().reverse(),
  3: (values) => values.toSorted((a, b) => firstNumber(a) - firstNumber(b)),
};

async function ask(path, parameters) {
  const response = await fetch(`/api/v1/${path}?${new URLSearchParams(parameters)}`);
  const body = await response.json();
  if (body.status !== "success") {
    throw new Error(body.error);
  }
  return body.data;
}

/** Replaces `$name` and `${name}` with the values of the dashboard's variables. */
export function substitute(text, variables) {
  return text.replace(/\$\{?(\w+)\}?/g, (written, name) => variables[name] ?? written);
}

/**
 * The options of each variable, and its value when the dashboard opens, unless `chosen` has another. A repeated row is drawn for its
 * first value.
 */
export async function resolveVariables(dashboard, chosen, { start, end }) {
  const variables = { __rate_interval: "20s" };
  const options = {};
  for (const variable of dashboard.templating.list.filter(({ type }) => type === "query")) {
    const [, selector, label] = substitute(variable.definition, variables).match(/^label_values\((.*), (\w+)\)$/);
    const values = await ask(`label/${label}/values`, { "match[]": selector, start, end });
    const isRepeated = dashboard.panels.some(({ repeat }) => repeat === variable.name);
    options[variable.name] = SORTS[variable.sort](values);
    const first = variable.includeAll && !isRepeated ? variable.allValue : options[variable.name][0];
    variables[variable.name] = chosen[variable.name] ?? first ?? "";
  }
  return { variables, options };
}

/** The marks of the dashboard's annotations within the range, with their times in milliseconds. */
export async function annotations(dashboard, variables, { start, end }) {
  const marks = [];
  for (const { name, expr, step, iconColor } of dashboard.annotations?.list ?? []) {
    const { result } = await ask("query_range", { query: substitute(expr, variables), start, end, step });
    for (const { values } of result) {
      // Grafana takes the values for times, and joins those that are at most a step apart.
      const times = values.map(([, time]) => Number(time));
      const distinct = times.filter((time, index) => index === 0 || time > times[index - 1] + Number.parseInt(step, 10) * 1000);
      marks.push(...distinct.map((time) => ({ name, time, colour: iconColor })));
    }
  }
  return marks.filter(({ time }) => time >= start * 1000);
}

/** One frame for each series of a panel's query. */
export async function query(target, variables, { start, end, step }) {
  const expression = substitute(target.expr, variables);
  const { resultType, result } = target.instant
    ? await ask("query", { query: expression, time: end })
    : await ask("query_range", { query: expression, start, end, step });
  return result.map(({ metric, value, values = [value] }) => {
    const legend = target.legendFormat?.replace(/\{\{(\w+)\}\}/g, (_, label) => metric[label] ?? "");
    return createDataFrame({
      refId: target.refId,
      meta: { type: "timeseries-multi", custom: { resultType } },
      fields: [
        { name: "Time", type: "time", config: { interval: step * 1000 }, values: values.map(([time]) => time * 1000) },
        {
          name: "Value",
          type: "number",
          labels: metric,
          config: { displayNameFromDS: legend },
          values: values.map(([, number]) => Number(number.replace("Inf", "Infinity"))),
        },
      ],
    });
  });
}
