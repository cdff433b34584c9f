"""The kinds of panels, each with the look that it has on all dashboards."""

from collections.abc import Mapping, Sequence
from string import ascii_uppercase
from typing import NamedTuple, TypeVar

from grafana_foundation_sdk.builders import barchart, common, prometheus, stat, table, timeseries, trend
from grafana_foundation_sdk.builders.dashboard import FieldColor, ThresholdsConfig
from grafana_foundation_sdk.models import common as options
from grafana_foundation_sdk.models import units
from grafana_foundation_sdk.models.dashboard import (
    DashboardSpecialValueMapOptions,
    DataTransformerConfig,
    DynamicConfigValue,
    FieldColorModeId,
    SpecialValueMap,
    SpecialValueMatch,
    Threshold,
    ThresholdsMode,
    ValueMappingResult,
)
from grafana_foundation_sdk.models.prometheus import PromQueryFormat, QueryEditorMode

DATA_SOURCE = options.DataSourceRef(type_val="prometheus", uid="${datasource}")
# The colour of a tile without data, on a dark and on a light background.
GREY = "#8e8e8e"
BYTES_HELP = (
    "Bytes of these records as they are stored: with headers, and after any compression. Kafka's consumers get them in Kafka's "
    "format, which has another size."
)

Panel = barchart.Panel | stat.Panel | table.Panel | timeseries.Panel | trend.Panel
AnyPanel = TypeVar("AnyPanel", barchart.Panel, stat.Panel, table.Panel, timeseries.Panel, trend.Panel)

# The PromQL of each series, by its legend.
Series = Mapping[str, str]


class Column(NamedTuple):
    """A column of figures in a table."""

    title: str
    unit: str
    query: str


def colours(base: str, **from_value: float) -> ThresholdsConfig:
    """The colour of low values, and the value at which each further colour begins."""
    steps = [Threshold(color=base), *(Threshold(value, colour) for colour, value in from_value.items())]
    return ThresholdsConfig().mode(ThresholdsMode.ABSOLUTE).steps(steps)


def tile(title: str, description: str, series: Series, unit: str = units.Short) -> stat.Panel:
    """The present value of each series."""
    # Without this mapping, Grafana gives a missing value the colour of the lowest threshold, which is mostly green.
    missing = DashboardSpecialValueMapOptions(SpecialValueMatch.NULL_AND_NAN, ValueMappingResult(text="no data", color=GREY))
    return (
        _described(stat.Panel(), title, description, unit)
        .targets([_query(index, query).legend_format(legend).instant() for index, (legend, query) in enumerate(series.items())])
        .color_scheme(FieldColor().mode(FieldColorModeId.THRESHOLDS))
        .thresholds(colours("text"))
        .mappings([SpecialValueMap(missing)])
        # Grafana would shrink a long legend until it cannot be read, and fill the tile with a single digit.
        .text(common.VizTextDisplayOptions().title_size(12).value_size(28))
        .wide_layout(False)
        .justify_mode(options.BigValueJustifyMode.CENTER)
        .graph_mode(options.BigValueGraphMode.NONE)
        .orientation(options.VizOrientation.VERTICAL)
        .reduce_options(common.ReduceDataOptions().calcs(["lastNotNull"]))
    )


def graph(title: str, description: str, series: Series, unit: str = units.Short) -> timeseries.Panel:
    """Each series over time."""
    return (
        _described(timeseries.Panel(), title, description, unit)
        .targets([_query(index, query).legend_format(legend).range() for index, (legend, query) in enumerate(series.items())])
        .min(0)
        .fill_opacity(10)
        .legend(list_legend().display_mode(options.LegendDisplayMode.TABLE).calcs(["lastNotNull", "max"]))
        .tooltip(_tooltip())
    )


def figures(title: str, description: str, labels: Mapping[str, str], columns: Sequence[Column]) -> table.Panel:
    """A table with a line for each combination of `labels`, which maps each label to the title of its column."""
    # Grafana names the values after their query only if there are several.
    values = [f"Value #{letter}" for letter in ascii_uppercase] if len(columns) > 1 else ["Value"]
    titles = {**labels, **{value: column.title for value, column in zip(values, columns, strict=False)}}
    order = {name: index for index, name in enumerate(titles)}
    panel = (
        _described(table.Panel(), title, description, units.NoUnit)
        .targets([_table_query(index, column.query) for index, column in enumerate(columns)])
        .with_transformation(_transform("merge"))
        .with_transformation(_transform("organize", excludeByName={"Time": True}, indexByName=order, renameByName=titles))
        .filterable(True)
    )
    for column in columns:
        panel.override_by_name(column.title, [DynamicConfigValue("unit", column.unit)])
    # Grafana cuts a title rather than widen its column. A letter takes about 8 pixels.
    for heading in titles.values():
        panel.override_by_name(heading, [DynamicConfigValue("custom.minWidth", max(80, 8 * len(heading) + 28))])
    return panel


def listing(title: str, description: str, labels: Mapping[str, str], query: str) -> table.Panel:
    """A table with a line for each series, and without its value. `labels` maps each label to the title of its column."""
    order = {name: index for index, name in enumerate(labels)}
    hidden = {"Time": True, "Value": True}
    return (
        _described(table.Panel(), title, description, units.NoUnit)
        .with_target(_table_query(0, f"max by ({', '.join(labels)}) ({query})"))
        .with_transformation(_transform("organize", excludeByName=hidden, indexByName=order, renameByName=labels))
    )


def with_widths(panel: table.Panel, **pixels: int) -> table.Panel:
    """Sets the widths of columns, by their titles. The other columns share the rest."""
    for title, width in pixels.items():
        panel.override_by_name(title, [DynamicConfigValue("custom.width", width)])
    return panel.min_width(80)


def bars(title: str, description: str, query: str, unit: str, order: Sequence[str]) -> barchart.Panel:
    """A group of bars for each value of the label `row`, with one for each `run`. The numbers in the labels `order` sort them."""
    # A sort takes one field, and keeps the order of equal lines.
    sorts = [_sort(label) for label in reversed(order)]
    return (
        _described(barchart.Panel(), title, description, unit)
        .with_target(_table_query(0, query))
        .transformations([_to_numbers(*order), *sorts, _column_for_each_run("row")])
        .orientation(options.VizOrientation.HORIZONTAL)
        .stacking(options.StackingMode.NONE)
        .show_value(options.VisibilityMode.AUTO)
        .scale_distribution(_logarithmic())
        .fill_opacity(80)
        .legend(list_legend())
        .tooltip(_tooltip())
    )


def curves(title: str, description: str, query: str, unit: str) -> trend.Panel:
    """A curve for each value of the label `run`, over the number in the label `x`."""
    x = "x\\run"  # Grafana's name for the first column of a matrix.
    x_axis = {"unit": units.Short, "custom.scaleDistribution": _logarithmic().build(), "custom.axisLabel": "x"}
    return (
        _described(trend.Panel(), title, description, unit)
        .with_target(_table_query(0, query))
        .transformations([_column_for_each_run("x"), _to_numbers(x), _sort(x)])
        .x_field(x)
        .override_by_name(x, [DynamicConfigValue(name, value) for name, value in x_axis.items()])
        .show_points(options.VisibilityMode.ALWAYS)
        .span_nulls(True)
        .legend(list_legend())
        .tooltip(_tooltip())
    )


def list_legend() -> common.VizLegendOptions:
    """A legend that takes little room."""
    legend = common.VizLegendOptions().show_legend(True)
    return legend.display_mode(options.LegendDisplayMode.LIST).placement(options.LegendPlacement.BOTTOM)


def _described(panel: AnyPanel, title: str, description: str, unit: str) -> AnyPanel:
    return panel.title(title).description(description).unit(unit).datasource(DATA_SOURCE)


def _query(index: int, query: str) -> prometheus.Dataquery:
    target = prometheus.Dataquery().ref_id(ascii_uppercase[index]).datasource(DATA_SOURCE)
    return target.editor_mode(QueryEditorMode.CODE).expr(query)


def _table_query(index: int, query: str) -> prometheus.Dataquery:
    return _query(index, query).format(PromQueryFormat.TABLE).instant()


def _tooltip() -> common.VizTooltipOptions:
    return common.VizTooltipOptions().mode(options.TooltipDisplayMode.MULTI).sort(options.SortOrder.DESCENDING)


def _logarithmic() -> common.ScaleDistributionConfig:
    return common.ScaleDistributionConfig().type(options.ScaleDistribution.LOG).log(10)


def _transform(name: str, **settings: object) -> DataTransformerConfig:
    return DataTransformerConfig(id_val=name, options=settings)


def _to_numbers(*fields: str) -> DataTransformerConfig:
    return _transform("convertFieldType", conversions=[{"targetField": field, "destinationType": "number"} for field in fields])


def _sort(field: str) -> DataTransformerConfig:
    return _transform("sortBy", sort=[{"field": field}])


def _column_for_each_run(label: str) -> DataTransformerConfig:
    return _transform("groupingToMatrix", rowField=label, columnField="run", valueField="Value", emptyValue="null")
