// What the dashboards must show in each situation that dev/check/dashboards-drawn brings about.
//
// A scene has the seconds that its graphs span, and a view of each dashboard that it draws. A view may have:
//   seconds    another span than the scene's
//   chosen     values of variables
//   figures    the lowest and highest value of figures in tiles, by "TITLE: LEGEND"
//   lines      patterns of lines in a table or in a legend, by the panel's title
//   lineCounts the number of these lines
//   marks      the lowest and highest number of marks, by the annotation's name
//   empty      the only panels that may lack data
//   isBlank    true if no panel may have data

const SOME = [1, Infinity];
const exactly = (value) => [value, value];

// Reaches back to the start of the brokers.
const WHOLE_CHECK_SECONDS = 900;

const healthy = {
  seconds: 150,
  views: {
    overview: {
      file: "broker.json",
      figures: {
        "Clusters down: down": exactly(0),
        "Brokers: up": exactly(3),
        "Shards offline: offline": exactly(0),
        "Backups: recent": exactly(1),
        "Backups: stale": exactly(0),
        "Connections: Felix": SOME,
        "Connections: Kafka": SOME,
      },
      lineCounts: { "Brokers that do not serve": 0 },
      empty: ["Firing alerts", "Conditions that fail", "Brokers that do not serve", "Who loses records?", "Records dropped"],
    },
    restarts: { file: "broker.json", seconds: WHOLE_CHECK_SECONDS, marks: { "Broker restarts": [3, 9] } },
    stream: {
      file: "stream.json",
      chosen: { stream: "payments" },
      figures: { "Records: published": SOME, "Records: delivered": SOME },
      empty: ["Throttled", "Records dropped", "Stopped groups", "Age of the oldest id", "Oldest open transaction"],
    },
    "kafka-stream": {
      file: "stream.json",
      chosen: { stream: "invoices" },
      figures: { "Records: published": SOME, "Records: delivered": SOME, "Group lag: records": [0, Infinity] },
    },
    jobs: {
      file: "stream.json",
      chosen: { stream: "reminders" },
      empty: [
        "Throttled",
        "Records dropped",
        "Subscriber lag",
        "Lag of named subscriptions",
        "Stopped groups",
        "Oldest open transaction",
      ],
    },
    brokers: { file: "broker-details.json", empty: ["Age of issuers' keys", "Kafka errors"] },
    sweep: { file: "benchmark-sweeps.json", empty: [] },
    history: {
      file: "benchmark-history.json",
      seconds: WHOLE_CHECK_SECONDS,
      chosen: { benchmark: "each-minute", figure: "p50" },
      figures: { "Thresholds missed: figures": exactly(0) },
      lines: { "64 B, fan-out 1, batch 1": [/with brokers \d/, /baseline/, /\+ noise/, /- noise/, /limit/] },
      empty: [],
    },
  },
};

const benchmarkFailed = {
  seconds: 150,
  views: {
    overview: { file: "broker.json", lines: { "Firing alerts": [/FelixBenchmarkFailed .* too-short/] } },
    benchmarks: {
      file: "benchmark.json",
      chosen: { benchmark: "matrix|fan-in|too-short" },
      figures: { "Complete: runs": exactly(2), "Failed: runs": exactly(1) },
      // One of the three rows has a batch of 64.
      lineCounts: { "Delivery latency p50": 2, Matrix: 3 },
      lines: { "Delivery latency p50": [/^0 B, fan-out 1 /], Matrix: [/matrix memory \w+ 0 1 1 /] },
      empty: ["Beside the run before"],
    },
  },
};

const nodeDown = {
  seconds: 240,
  views: {
    overview: {
      file: "broker.json",
      figures: {
        "Clusters down: down": exactly(0),
        "Brokers: up": exactly(2),
        "Brokers away: missing": exactly(1),
        "Shards offline: offline": SOME,
        "Data at risk: lack a replica": SOME,
        "Failing conditions: failing": [3, Infinity],
        "Records dropped, 1 h: dropped": SOME,
      },
      lines: {
        "Firing alerts": [/FelixRecordsDropped warning felix demo +orders/],
        "Brokers that do not serve": [/^felix\/demo-broker-\d node-\d$/],
        "Who loses records?": [/kubectl felix clients --lost --stream orders -n felix --cluster demo/],
      },
      empty: [],
    },
    stream: { file: "stream.json", chosen: { stream: "payments" }, figures: { "Records: published": SOME } },
    brokers: { file: "broker-details.json" },
    benchmarks: { file: "benchmark.json" },
  },
};

const blank = (file) => ({ file, chosen: { namespace: "not-scraped" }, isBlank: true });
const nothingScraped = {
  seconds: 150,
  views: {
    overview: blank("broker.json"),
    stream: blank("stream.json"),
    benchmarks: blank("benchmark.json"),
    history: blank("benchmark-history.json"),
  },
};

// For a look at any cluster. It expects no figures. The variable BENCHMARK chooses the history.
const any = {
  seconds: WHOLE_CHECK_SECONDS,
  views: {
    overview: { file: "broker.json" },
    benchmarks: { file: "benchmark.json" },
    sweep: { file: "benchmark-sweeps.json" },
    "history-rate": { file: "benchmark-history.json", chosen: { benchmark: process.env.BENCHMARK } },
    "history-p50": { file: "benchmark-history.json", chosen: { benchmark: process.env.BENCHMARK, figure: "p50" } },
  },
};

module.exports = {
  any,
  healthy,
  "benchmark-failed": benchmarkFailed,
  "node-down": nodeDown,
  "nothing-scraped": nothingScraped,
};
