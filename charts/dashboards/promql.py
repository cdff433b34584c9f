"""The parts that the dashboards' queries share."""

NAMESPACE = 'namespace=~"$namespace"'


def selector(metric: str, *matchers: str) -> str:
    """The series of a metric in the chosen namespaces."""
    return f"{metric}{{{','.join([NAMESPACE, *matchers])}}}"


def of_brokers(metric: str, *matchers: str) -> str:
    """A metric of the chosen clusters' brokers."""
    return selector(metric, 'pod=~"($cluster)-broker-[0-9]+"', *matchers)


def of_clusters(metric: str, *matchers: str) -> str:
    """A metric of the operator about the chosen clusters."""
    return selector(metric, 'felix_cluster=~"$cluster"', *matchers)


def recent(series: str) -> str:
    """Only series with a recent sample. Prometheus returns those that ended while it was down for five more minutes."""
    return f"({series} and count_over_time({series}[90s]))"


def with_cluster(query: str) -> str:
    """Gives the series of brokers the label felix_cluster, from the names of their pods."""
    return f'label_replace({query}, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")'


def with_text(query: str, label: str, text: str, *sources: str) -> str:
    """Adds a label whose text has the values of other labels as $1, $2 and so on."""
    names = ", ".join(f'"{source}"' for source in sources)
    pattern = ",".join("(.*)" for _ in sources)
    return f'label_replace(label_join({query}, "{label}", ",", {names}), "{label}", "{text}", "{label}", "{pattern}")'


def rate(series: str) -> str:
    """The increase of a counter per second."""
    return f"rate({series}[$__rate_interval])"


def increase(series: str) -> str:
    """The increase of a counter around each point of a graph."""
    return f"increase({series}[$__rate_interval])"


def events_in_last_hour(series: str, *labels: str) -> str:
    """The increase of each counter of brokers, with what a new one had in its first sample. `labels` are the counter's own.

    The head of the chart's alerts.yaml explains how a new counter is told from one that Prometheus has only begun to scrape.
    """
    uptime, ignoring = of_brokers("felix_uptime_seconds"), f"ignoring ({', '.join(labels)})"
    samples, increased = f"count_over_time({series}[1h])", f"increase({series}[1h])"
    has_fewer_samples = f"{samples} < {ignoring} group_left () count_over_time({uptime}[1h])"
    had_only_new_brokers = f"{samples} and {ignoring} max_over_time({uptime}[1h]) < 3600"
    is_new = f"({has_fewer_samples} or {had_only_new_brokers}) unless count_over_time({series}[5m] offset 1h)"
    whole = f"(max_over_time({series}[1h]) and {is_new} or {recent(series)} and {ignoring} {recent(uptime)} < 3600)"
    # The increase is extrapolated, so it replaces the whole counter only if it includes the time before a restart.
    return f"{increased} > {whole} and resets({series}[1h]) > 0 or {whole} or {increased}"


def in_last_hour(series: str, *labels: str) -> str:
    """The events of all these counters. It is 0 if brokers have none of them, and has no value while no broker is scraped."""
    scraped = recent(of_brokers("felix_ready"))
    return f"sum({events_in_last_hour(series, *labels)} or 0 * {scraped}) and on () {scraped}"


def by_stream(query: str, *labels: str, aggregation: str = "sum") -> str:
    """Combines the brokers' series of each stream. Streams of different clusters may have the same name."""
    return f"{aggregation} by ({', '.join(['namespace', 'felix_cluster', 'stream', *labels])}) ({with_cluster(query)})"
