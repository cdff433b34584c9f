// Draws one panel with Grafana's components.

import { dateTime, getDisplayValueAlignmentFactors } from "@grafana/data";
import { BigValue, PanelChrome, Table, TimeSeries, VizRepeater } from "@grafana/ui";
import { useLayoutEffect } from "react";
import { theme } from "./data.js";

function Tile({ panel: { options }, content: { frames, figures }, width, height }) {
  const renderValue = ({ value, ...place }) => (
    <BigValue
      {...place}
      value={value.display}
      theme={theme}
      colorMode={options.colorMode}
      graphMode={options.graphMode}
      justifyMode={options.justifyMode}
      textMode={options.textMode}
      text={options.text}
      disableWideLayout={!options.wideLayout}
    />
  );
  return (
    <VizRepeater
      getValues={() => figures}
      getAlignmentFactors={getDisplayValueAlignmentFactors}
      renderValue={renderValue}
      source={frames}
      orientation={options.orientation}
      width={width}
      height={height}
      itemSpacing={3}
      renderCounter={0}
      autoGrid
    />
  );
}

/** Only Grafana's server has the plugin that draws annotations. This draws the same dashed lines. */
function Marks({ config, marks }) {
  useLayoutEffect(() => {
    config.addHook("draw", (plot) => {
      const { ctx, bbox } = plot;
      ctx.save();
      ctx.setLineDash([5, 5]);
      for (const { time, colour } of marks) {
        const x = plot.valToPos(time, "x", true);
        ctx.strokeStyle = theme.visualization.getColorByName(colour);
        ctx.stroke(new Path2D(`M ${x} ${bbox.top} v ${bbox.height}`));
      }
      ctx.restore();
    });
  }, [config, marks]);
  return null;
}

function Graph({ panel: { options }, content: { frames }, range, marks, width, height }) {
  const from = dateTime(range.start * 1000);
  const to = dateTime(range.end * 1000);
  return (
    <TimeSeries
      frames={frames}
      structureRev={1}
      timeRange={{ from, to, raw: { from, to } }}
      timeZone="utc"
      legend={{ calcs: [], ...options.legend }}
      options={options}
      width={width}
      height={height}
    >
      {(config) => <Marks config={config} marks={marks} />}
    </TimeSeries>
  );
}

function Body(properties) {
  const { panel, content, width, height } = properties;
  if (panel.type === "stat") {
    return <Tile {...properties} />;
  }
  if (!content.frames[0]?.length) {
    const style = { display: "grid", placeItems: "center", height, fontSize: 18, color: theme.colors.text.secondary };
    return <div style={style}>{panel.fieldConfig.defaults.noValue ?? "No data"}</div>;
  }
  if (panel.type === "timeseries") {
    return <Graph {...properties} />;
  }
  // Only Grafana's server has bar charts and trends, so their data is shown as a table too.
  const columnMinWidth = panel.fieldConfig.defaults.custom?.minWidth;
  return (
    <Table
      data={content.frames[0]}
      initialSortBy={panel.options?.sortBy}
      columnMinWidth={columnMinWidth}
      width={width}
      height={height}
    />
  );
}

export function Panel({ panel, content, range, marks, width, height }) {
  const padding = panel.type === "timeseries" ? "md" : "none";
  return (
    <PanelChrome title={panel.title} description={panel.description} padding={padding} width={width} height={height}>
      {(innerWidth, innerHeight) => (
        <Body panel={panel} content={content} range={range} marks={marks} width={innerWidth} height={innerHeight} />
      )}
    </PanelChrome>
  );
}
