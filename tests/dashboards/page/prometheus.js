// Asks Prometheus as Grafana's server would, and returns the data frames that it would send to the browser.

import { createDataFrame } from "@grafana/data";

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

/** The value of each variable when the dashboard opens, unless `chosen` has another. A repeated row is drawn for its first value. */
export async function resolveVariables(dashboard, chosen, { start, end }) {
  const variables = { __rate_interval: "20s" };
  for (const variable of dashboard.templating.list.filter(({ type }) => type === "query")) {
    const [, selector, label] = substitute(variable.definition, variables).match(/^label_values\((.*), (\w+)\)$/);
    const values = await ask(`label/${label}/values`, { "match[]": selector, start, end });
    const isRepeated = dashboard.panels.some(({ repeat }) => repeat === variable.name);
    const first = variable.includeAll && !isRepeated ? variable.allValue : values.sort()[0];
    variables[variable.name] = chosen[variable.name] ?? first ?? "";
  }
  return variables;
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
