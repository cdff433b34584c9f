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


def rate(series: str) -> str:
    """The increase of a counter per second."""
    return f"rate({series}[$__rate_interval])"


def increase(series: str) -> str:
    """The increase of a counter around each point of a graph."""
    return f"increase({series}[$__rate_interval])"


def in_last_hour(series: str) -> str:
    """The increase of all these counters. It is 0 if brokers have none of them, and has no value while no broker is scraped."""
    scraped = recent(of_brokers("felix_ready"))
    return f"sum(increase({series}[1h]) or 0 * {scraped}) and on () {scraped}"


def by_stream(query: str, *labels: str, aggregation: str = "sum") -> str:
    """Combines the brokers' series of each stream. Streams of different clusters may have the same name."""
    return f"{aggregation} by ({', '.join(['namespace', 'felix_cluster', 'stream', *labels])}) ({with_cluster(query)})"
