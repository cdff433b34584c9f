// A producer and a consumer of one Kafka partition, measured as `felix-bench case` measures Felix. It prints one JSON object.
// With -mode=group, it has many partitions and takes commands.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"time"
)

// Garbage is collected only at this size, plus room for what is in flight. The client shares the processors with the brokers.
const heapBytes = 128 << 20

// A group that reads a backlog holds a response of each broker for each of its consumers.
const groupHeapBytes = 1 << 30

const modes = "create, end-warm-up, throughput, latency, transactions, shares, create-wide, retain, replay or group"

type options struct {
	mode         string
	address      string
	ca           string
	topic        string
	replicas     int
	shards       int
	only         int
	retention    int
	fsync        bool
	payload      int
	codec        string
	events       string
	batchBytes   int
	inFlight     int
	poll         int
	batchRecords int
	backlog      int
	warmup       time.Duration
	window       time.Duration
	brokers      []int
	jit          []int
}

func readOptions() options {
	var o options
	flag.StringVar(&o.mode, "mode", "", modes)
	flag.StringVar(&o.address, "address", "", "the partition's leader")
	flag.StringVar(&o.ca, "ca", "", "the file of the brokers' CA, for TLS")
	flag.StringVar(&o.topic, "topic", "", "the topic")
	flag.IntVar(&o.replicas, "replicas", 1, "the replicas, which must all be in sync")
	flag.IntVar(&o.shards, "shards", 1, "create-wide, replay and shares: the partitions")
	flag.IntVar(&o.only, "only", -1, "replay: the partition to read, or -1 for all")
	flag.IntVar(&o.retention, "retention", -1, "retain: retention.bytes")
	flag.BoolVar(&o.fsync, "fsync", false, "create: sync before each ack")
	flag.IntVar(&o.payload, "payload", 1024, "bytes of a record, with its key")
	flag.StringVar(&o.codec, "codec", "none", "none, lz4, snappy or zstd")
	flag.StringVar(&o.events, "events", "", "with a codec: the file that is cut into the values")
	flag.IntVar(&o.batchBytes, "batch-bytes", 1<<20, "batch.size")
	flag.IntVar(&o.inFlight, "in-flight", 8<<20, "bytes that the producer may be ahead of its acks and of the consumer")
	flag.IntVar(&o.poll, "poll", 500, "shares: the most records that a worker asks for")
	flag.IntVar(&o.batchRecords, "batch-records", 1, "shares: the records of a batch in the backlog")
	flag.IntVar(&o.backlog, "backlog", 0, "shares: the jobs of a backlog, in whole batches; with 0, single jobs go to idle workers")
	flag.DurationVar(&o.warmup, "warmup", 0, "the time before the window")
	flag.DurationVar(&o.window, "window", time.Second, "the time that is measured")
	flag.Func("broker", "the id of a process whose processor time is measured; may be repeated", appendTo(&o.brokers))
	flag.Func("jit", "the id of a compiler thread of these processes; may be repeated", appendTo(&o.jit))
	flag.Parse()
	if _, ok := codecs[o.codec]; !ok {
		must(fmt.Errorf("-codec is none, lz4, snappy or zstd, not %q", o.codec))
	}
	return o
}

func appendTo(ids *[]int) func(string) error {
	return func(text string) error {
		id, err := strconv.Atoi(text)
		*ids = append(*ids, id)
		return err
	}
}

// must ends the program, because no figure of a run with an error counts.
func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func main() {
	o, ctx := readOptions(), context.Background()
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(heapBytes + 3*int64(o.inFlight))
	go watch(o.brokers)
	var result any
	switch o.mode {
	case "create":
		createTopic(ctx, o)
	case "end-warm-up":
		endWarmUp(ctx, o)
	case "throughput", "latency":
		result = measure(ctx, o)
	case "transactions":
		result = measureTransactions(ctx, o)
	case "shares":
		debug.SetMemoryLimit(groupHeapBytes)
		result = measureShares(ctx, o)
	case "create-wide":
		createWideTopic(ctx, o)
	case "retain":
		setRetention(ctx, o)
	case "replay":
		debug.SetMemoryLimit(groupHeapBytes)
		result = replay(ctx, o)
	case "group":
		debug.SetMemoryLimit(groupHeapBytes)
		obeyCommands(ctx)
	default:
		must(fmt.Errorf("-mode is %s, not %q", modes, o.mode))
	}
	must(json.NewEncoder(os.Stdout).Encode(result))
}
